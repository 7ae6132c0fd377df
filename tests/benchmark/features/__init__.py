"""Tests of benchmark/features/."""
