"""Reads folders of samples, whether pdmd or any other tool generated them. README.md has the map."""
