"""The model families, each of which makes one kind of model work as a `Teacher`. README.md is the map."""
