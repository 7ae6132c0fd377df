"""The commands that train, sample and export models. README.md has the map."""
