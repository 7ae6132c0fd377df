"""Tests of benchmark/upgrade/."""
