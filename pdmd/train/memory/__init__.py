"""Estimates the memory, disk space, time and money that a run needs. README.md has the map."""
