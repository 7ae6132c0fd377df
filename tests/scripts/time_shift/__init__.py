"""How motion and blur depend on the time shift: reports/paper/shift.md, by protocol-shift.md.

    python -m tests.scripts.time_shift [--runs DIR] [--out DIR]

It trains the students without saved results, prints the page's tables, and draws its figure. A stopped run resumes, and
several processes can share the work.
"""
