"""Tests of pdmd/io/libraries/: pdmd in an environment whose libraries are missing or old."""
