"""Tests of benchmark/media/."""
