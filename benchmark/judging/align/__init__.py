"""Line up the values of two results, prompt by prompt.

values.py           `align`: everything that the gates will look at
comparable.py       gives paired samples the same id, and checks that both results measured the same thing
pair_checks.py      whether two sides have any usable pair; folders are checked before they are scored
estimators.py       which estimator of flow, and which weights, have measured a result
libraries.py        the libraries whose versions differ between the results
aligned_results.py  two results with matched ids, and which of their samples can be compared
paired_values.py    one metric's values in both results
equal_noise.py      optical flow, measured again where one clip is noisier than its partner
"""
