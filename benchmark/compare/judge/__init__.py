"""Step 4: decide whether the student lost more than the gates allow.

verdict.py          `judge`: aligned values become a Comparison (comparison.py)
gates.py            the test of each gate
changes.py          how a metric changed, with its interval
fault_counts.py     counts of samples with a visible fault; missing_samples.py counts those that the student lacks
coverage.py         how much of the base the student reaches; no gate judges that
"""
