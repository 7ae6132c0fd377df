"""The details of judge.py, which turns two results into a verdict: "passed", "undecided" or "failed".

The student is the model being judged, and the base is the model that it is compared with. A gate limits how much the
student may lose in one metric. Read judge.py first, and then gates.py, which lists all rules.

align/              lines up the values of two results, prompt by prompt
base.py             chooses which of several results is the base
gate_files.py       reads the gates from a TOML file
extended_gates.py   completes a file that extends the default gates
gate_fit.py         checks that the gates fit the results
gates.py            holds the rules by which losses and counts become statuses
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

missing_samples.py  counts the samples that the student lacks
artefact_counts.py  counts the samples with each visible artefact
damaged_pairs.py    counts the samples that are damaged versions of the base's sample or of their input image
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
