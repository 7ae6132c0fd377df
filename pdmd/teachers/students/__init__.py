"""A student's folder: its weights, its model card, and its files for other programs."""
