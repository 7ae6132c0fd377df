"""Metrics of diversity besides the paper's two: pictures_alike.py, prompts_alike.py and seeds_alike.py."""
