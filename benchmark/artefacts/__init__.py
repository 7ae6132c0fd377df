"""Finds visible artefacts in samples, such as flicker or a clip that stands still. Nothing here needs a network.

Open faults.py first. It is the table of everything that pdmd can find wrong with a sample, with the words and the
advice for each fault. The code uses these terms:

fault       an artefact, or anything else that can be wrong with a sample, such as being missing
partner     the other model's sample for the same prompt
key frames  the first, the middle and the last frame of a clip
grey level  one of the 256 values that a pixel can have
tone        luma and chroma together (Y, Cr and Cb)
doublings   the log2 of a ratio
excess      a difference divided by its limit. An excess above 1 fails

The faults are found in two ways.

A detector knows one fault, and finds it in statistics that were computed when the sample was scored:

detectors.py         the detectors
clip_statistics.py   the statistics of a clip, collected while the clip is decoded
camera_move.py       tells the camera's move from the motion within the scene
frame_statistics.py  the statistics of a single frame
noise.py             tells noise of any grain from a picture
sliding_stills.py    finds clips in which only the camera moves
slow_drift.py        finds motion that is too slow to see

The general measurement needs no list of faults, because it compares a sample with a reference:

same_sample.py       decides whether a sample still matches its reference from the same seed; start here
differences.py       measures the differences that same_sample.py judges
cells.py             reduces a frame to a coarse grid of cells, on which those differences are measured
alignment.py         tells whether two frames show the same scene, and how far the scene has moved
signature.py         what a result keeps of a sample, so that it can be compared without its file
decay.py             compares a clip with its own beginning
"""
