"""Tests of benchmark/report/."""
