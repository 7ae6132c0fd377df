"""Metrics of the kind of motion in a clip. Both are computed from its optical flow. Open steadiness.py first.

steadiness.py       tells real motion from shaking and flicker
camera_followed.py  checks whether the camera moves as the prompt says
"""
