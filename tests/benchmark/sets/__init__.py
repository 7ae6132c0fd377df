"""Tests of benchmark/sets/."""
