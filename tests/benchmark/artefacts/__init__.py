"""Tests of benchmark/artefacts/."""
