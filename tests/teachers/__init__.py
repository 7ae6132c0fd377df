"""Tests of pdmd/teachers/."""
