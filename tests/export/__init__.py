"""Tests of pdmd/export/."""
