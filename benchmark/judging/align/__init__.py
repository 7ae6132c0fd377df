"""Lines up two saved results, so that the gates can compare them prompt by prompt. Start with values.py.


values.py              `align`, the entry point, which collects everything that the gates will look at
comparable.py          gives paired samples the same id, and checks that both results measured the same thing
pair_checks.py         checks that two sides have any usable pair of samples, even before scoring
estimators.py          says which estimator of optical flow, and which weights, have measured a result
libraries.py           names the libraries whose versions differ between the results
aligned_results.py     holds two results with matched ids, and says which of their samples can be compared
paired_values.py       pairs the values of all metrics
stored_values.py       pairs one metric's values from the CSV files
missing_values.py      decides whether gaps in those values fail a gate
embedding_values.py    computes the metrics that need both results' embeddings
comparable_metrics.py  says whether both results have what one metric needs
subjects.py            chooses the prompts in which the subject's motion is compared
equal_noise.py         measures optical flow again where a clip is noisier than the clip that it is paired with
"""
