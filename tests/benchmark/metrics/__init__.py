"""Tests of benchmark/metrics/."""
