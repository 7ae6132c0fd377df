"""Puts the verdict of a comparison into words, which all report formats share. README.md has the map."""
