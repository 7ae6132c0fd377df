"""Visible artefacts, such as flicker or a clip that stands still.

clip_statistics.py and frame_statistics.py compute the statistics of a sample, and detectors.py finds artefacts in them.
creep.py finds motion that is too slow to see.
"""
