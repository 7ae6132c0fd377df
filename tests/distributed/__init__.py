"""Tests of pdmd/distributed/."""
