"""Version 0.7.0: more seeds for each prompt, sharpness, and the share of a mean that is kept."""

import pdmd

base, fast = pdmd.bench("motion", ["pans"], "bench", steps=[8, 2], seeds=2, limit=4, quiet=True)
assert len(pdmd.results(fast).sharpness) == 8
flow = next(change for change in pdmd.compare(base, fast).changes if change.metric == "optical_flow_dis")
assert abs(flow.kept.share - flow.student / flow.base) < 1e-9
