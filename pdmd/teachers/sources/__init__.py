"""Finds out where a model comes from and what it is, before any weights are loaded. README.md is the map."""
