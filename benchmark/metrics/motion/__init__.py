"""Metrics that tell real motion from shaking, flicker and a camera that goes astray."""
