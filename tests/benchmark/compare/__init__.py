"""Tests of benchmark/compare/."""
