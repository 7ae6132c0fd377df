"""Tests of pdmd/sprites/."""
