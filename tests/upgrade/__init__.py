"""Tests of pdmd/upgrade/. tests/released opens what the releases have really stored."""
