"""Tests of the core: trainer.py and the files that it imports."""
