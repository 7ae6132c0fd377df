"""Tests of benchmark/scores/."""
