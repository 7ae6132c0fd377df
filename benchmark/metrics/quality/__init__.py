"""Metrics of whether a sample looks good and shows what it should."""
