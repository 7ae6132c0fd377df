"""Visible artefacts, such as a clip that stands still. detectors.py finds them in the statistics of each sample."""
