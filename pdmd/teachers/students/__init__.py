"""Writes and reads the folder of a trained student. README.md is the map."""
