"""Metrics of the built-in world, in which a program can read what each sample shows."""
