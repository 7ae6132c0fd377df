"""The reports of a benchmark's results: of one model, or of several side by side. README.md has the map."""
