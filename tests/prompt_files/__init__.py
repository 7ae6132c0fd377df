"""Tests of pdmd/io/prompt_files/."""
