"""Turns results and verdicts into reports. README.md has the map."""
