"""Diagnoses: what it says about a student if a comparison with its base model fails.

A metric or an artefact names one of these sentences as its `diagnosis`. If the student fails that check,
render/verdict/remedies.py looks up what the user could try.
"""

STILL = "the student moves too little"
ALIKE = "the samples are too much alike"
OFF_PROMPT = "the samples do not show their prompts"
UNFINISHED = "the student looks unfinished"
BURNT = "the samples are burnt"
UNSTABLE = "training may have been unstable"
DECAYS = "errors add up along the clip"
FAR = "the student is too far from its teacher"
