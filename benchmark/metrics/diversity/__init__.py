"""Metrics of diversity besides the paper's two."""
