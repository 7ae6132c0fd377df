"""Tests of pdmd/train/."""
