"""The rules that count faulty samples, as in "5 of 20 clips stand still". Start with artefact_counts.py.

artefact_counts.py   counts the samples with each visible artefact
missing_samples.py   counts the prompts, seeds and frames that the student lacks
count_rules.py       decides whether a count passes, is undecided or fails
decaying_clips.py    counts the clips that lose colour or detail as they go on
damaged_pairs.py     counts the samples that are damaged versions of the base's sample, or of their input image
harmless_changes.py  undoes another tone or framing, and things that have moved, before such damage is judged
"""
