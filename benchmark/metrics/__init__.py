"""The benchmark's metrics, each in a file of its own. README.md has the map."""
