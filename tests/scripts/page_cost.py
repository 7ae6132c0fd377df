"""What share of a comparison's processor time goes into its page. Nothing is cached.

python -m tests.scripts.page_cost BASE STUDENT
"""

import os
import sys
import tempfile
import time

import pdmd
from pdmd.benchmark.compare.render.comparison_page import page

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        os.environ["PDMD_CACHE"] = folder
        start = sum(os.times()[:4])  # with worker processes
        comparison = pdmd.compare(sys.argv[1], sys.argv[2], out=folder, quiet=True)
        comparing = sum(os.times()[:4]) - start
        start = time.process_time()
        html = page(comparison, None)
        rendering = time.process_time() - start
    print(
        f"comparison {comparing:.1f} s, page {rendering:.2f} s ({rendering / comparing:.0%}), {len(html) / 1e6:.1f} MB"
    )
