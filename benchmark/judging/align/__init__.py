"""Lines up two saved results, so that the gates can compare them prompt by prompt. Start with values.py.

values.py            `align`, the entry point, which collects everything that the gates will look at
comparable.py        gives paired samples the same id, and checks that both results measured the same thing
pair_checks.py       checks that two sides have any usable pair of samples, even before scoring
estimators.py        says which estimator of optical flow, which weights and which libraries have measured a result
aligned_results.py   holds two results with matched ids, and says which of their samples can be compared
availability.py      works out for each metric which side has it, whether it can be compared, and why not
paired_values.py     pairs the stored values of each metric, and decides whether gaps in them fail its gate
embedding_values.py  computes the metrics that need both results' embeddings
subjects.py          chooses the prompts in which the subject's motion is compared
equal_noise.py       measures optical flow again where a clip is noisier than the clip that it is paired with
"""
