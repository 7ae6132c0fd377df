"""The control for diversity: the regression's student of `pans`, with only two different noises for eight seeds."""

import numpy as np

import pdmd

student = pdmd.load_student("runs/regression/pans-phased")


def make(prompt: str, seed: int) -> np.ndarray:
    return student.generate([prompt], [seed - seed % 4])[0]


make.fps, make.domain = student.fps, student.domain
