"""Tests of pdmd/media/."""
