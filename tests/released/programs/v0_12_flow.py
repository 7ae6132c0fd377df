"""Version 0.12.0, docs/metrics.md: a comparison names its estimator of optical flow."""

from common import read_json, run, write_clips

write_clips("base", 4)
write_clips("student", 1)
run("compare", "base", "student", "--flow", "dis-1", "--out", "results", code=1)
assert read_json("results/student/result.json")["provenance"]["flow"]["name"] == "dis-1"
