"""How motion and blur depend on the time shift: reports/paper/shift.md, by protocol-shift.md.

    python -m tests.scripts.time_shift [--runs DIR] [--out DIR]

It first trains the students without saved results. A stopped run resumes, and several processes can share the work.
"""
