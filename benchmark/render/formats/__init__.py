"""The output formats that all reports share. README.md has the map."""
