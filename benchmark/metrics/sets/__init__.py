"""Metrics that compare a set of embeddings with a reference set. Embeddings are rows of length 1."""
