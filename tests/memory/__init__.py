"""Tests of pdmd/train/memory/."""
