"""Metrics that tell real motion from shaking and flicker (steadiness.py), and check the camera (camera_followed.py)."""
