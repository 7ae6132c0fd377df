"""Metrics of the kind of motion in a clip. All are computed from its optical flow. Open steadiness.py first.

steadiness.py       tells real motion from shaking and flicker
subject_motion.py   measures what moves once the camera's move is taken out
camera_followed.py  checks whether the camera moves as the prompt says
"""
