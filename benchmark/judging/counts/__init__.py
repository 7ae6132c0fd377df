"""The rules that count faulty samples, as in "5 of 20 clips stand still". judge.py calls the three files on the left.

missing_samples.py       counts the prompts, seeds and frames that the student lacks

artefact_counts.py       counts the samples with each visible artefact, such as flicker, in both models
    paired_counts.py     holds which samples have an artefact
    count_rules.py       decides whether a count passes, is undecided or fails
    joint_counts.py      chooses the artefacts that are also counted together
    prominence.py        decides whether a report mentions a count, and whether in its headline
    decaying_clips.py    counts the clips that lose colour or detail as they go on

damaged_pairs.py         counts the samples that are damaged versions of their partners
    pair_damage.py       decides whether one pair is damaged, or differs in a harmless way
    harmless_changes.py  undoes another tone, and things that have moved
    framing.py           undoes a shift and a zoom
    wrong_starts.py      counts the clips that do not start from their input image
    damage.py            grades damage as mild or gross, and counts it, for both of these checks
    majority.py          fails damage or decay if most samples have it
"""
