"""Tests of pdmd/io/."""
