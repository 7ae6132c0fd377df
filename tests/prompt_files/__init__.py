"""Tests of pdmd/prompt_files/."""
