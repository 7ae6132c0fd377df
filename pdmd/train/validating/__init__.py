"""Measures the student while it trains. Open validation.py first.

validation.py          decides when to validate, warns, and keeps the best student so far
validation_set.py      samples and measures the student on fixed prompts and noise
validation_metrics.py  defines the metrics of validation, and their limits
spread.py              compares the student's spread with the teacher's, for samples that are not images
"""
