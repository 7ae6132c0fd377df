"""Tests that the manual, the examples and the reports say what the code does."""
