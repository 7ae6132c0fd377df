"""Finds visible artefacts in samples, such as flicker or a clip that stands still. README.md has the map."""
