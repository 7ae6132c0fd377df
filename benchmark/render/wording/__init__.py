"""Puts the verdict of one comparison into words. README.md has the map."""
