"""How motion and blur depend on the length of training: reports/paper/length.md, by protocol-length.md.

    python -m tests.scripts.training_length [--runs DIR] [--out DIR]

It trains the students without saved results, prints the page's tables, and draws its figure. A stopped run resumes, and
several processes can share the work.
"""
