"""Tests of pdmd/libraries/: pdmd in an environment whose libraries are missing or old."""
