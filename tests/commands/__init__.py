"""Tests of pdmd/commands/."""
