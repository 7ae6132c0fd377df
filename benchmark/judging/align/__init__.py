"""Lines up two saved results, so that the gates can compare them prompt by prompt. Start with values.py.


values.py           `align`, the entry point, which collects everything that the gates will look at
comparable.py       gives paired samples the same id, and checks that both results measured the same thing
pair_checks.py      checks that two sides have any usable pair of samples; folders are checked before they are scored
estimators.py       says which estimator of optical flow, and which weights, have measured a result
libraries.py        names the libraries whose versions differ between the results
aligned_results.py  holds two results with matched ids, and says which of their samples can be compared
paired_values.py    pairs each metric's values in the two results
equal_noise.py      measures optical flow again where a clip is noisier than the clip that it is paired with
"""
