"""The benchmark's commands. README.md has the map."""
