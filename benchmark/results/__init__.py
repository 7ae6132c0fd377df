"""The stored form of a benchmark's results: how they are written to disk and read back. README.md has the map."""
