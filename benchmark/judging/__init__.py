"""The details of judge.py, which turns two results into a verdict: "passed", "undecided" or "failed".

Read judge.py first, and then the rules in gates.py and count_rules.py. The code uses these terms:

check           what one rule, such as a gate or a count, has found. Its status is one of the three verdicts
caveat          something that the verdict does not cover. It never changes the verdict
loss, change    a loss is positive if the student is worse, whereas a change is always student minus base
row (of a gate) one way of measuring a loss, with its interval. Optical flow and sharpness have two, other metrics one
side            the base or the student. Wherever a tuple has both sides, the base comes first
partner         the other side's sample for the same prompt, with the same seed if there is one
ruined          said of a sample that is pure noise or blank
first baseline  the first baseline that was ever accepted. A student is judged against it too, since small losses add up

align/              lines up the values of two results, prompt by prompt
base.py             chooses which of several results is the base
gate_files.py       reads the gates from a TOML file
extended_gates.py   completes a file that extends the default gates
gate_fit.py         checks that the gates fit the results
gates.py            holds the rules by which a loss becomes a status
paired_tests.py     computes a loss and its confidence interval
sensitivity.py      estimates what a gate could have shown, and how many prompts it needs
checks.py           defines what every rule returns, and the verdict that follows
comparison.py       holds the finished comparison as data
changes.py          describes how the metrics, the contrast, the colour and the brightness changed
caveats.py          says what the verdict does not cover, and why
gate_caveats.py     says where the gates that applied may not be those that the user meant
thumbnails.py       keeps a student from passing if only thumbnails judged its diversity
first_baseline.py   judges the losses that have added up since the first accepted baseline

These files count faulty samples:

count_rules.py      holds the rules by which a count becomes a status
missing_samples.py  counts the samples that the student lacks
artefact_counts.py  counts the samples with each visible artefact
damaged_pairs.py    counts the samples that are damaged versions of the base's sample
wrong_starts.py     counts the clips that do not start from their input image
stored_pairs.py     reads the signatures and grades the damage for those two
sound_changes.py    undoes harmless changes for damaged_pairs.py
framing.py          undoes another framing of the same scene for damaged_pairs.py
decaying_clips.py   counts the clips that lose colour or detail as they go on
inflated_values.py  finds rises of sharpness and flow that no good student shows

These findings are only reported, and have no gate:

coverage.py         measures how much of the base's distribution the student reaches
distance.py         measures how far the student's samples are from the base's
blind_pairs.py      chooses the anonymous pairs of samples on which people vote
votes.py            counts people's votes
"""
