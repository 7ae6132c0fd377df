"""Stand-alone measurements, each run with `python -m`.

gpu/  checks and times pdmd on a GPU
"""
