"""Tests of benchmark/commands/."""
