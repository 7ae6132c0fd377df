"""Tests of pdmd/memory/."""
