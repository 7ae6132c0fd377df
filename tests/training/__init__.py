"""Tests of pdmd/training/."""
