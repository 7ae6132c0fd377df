"""Version 0.3.0, docs/compare.md and docs/results.md: a script reads the JSON on standard output, and people vote."""

import json
import re
from pathlib import Path

from common import run, write_clips

write_clips("base", 6)
write_clips("student", 3)
results = json.loads(run("bench", "--suite", "motion", "--media", "base", "--media", "student", "--json", "-"))
assert sorted(result["model"] for result in results.values()) == ["base", "student"]

both = "bench/motion/base", "bench/motion/student"
answer = json.loads(run("compare", *both, "--blind", "vote.html", "--json", "-", code=1))
assert (answer["verdict"], answer["passed"]) == ("failed", False)
assert "optical_flow_dis" in [failure.split(":")[0] for failure in answer["failures"]]
assert answer["titles"]["optical_flow_dis"] == "optical flow (DIS)"
assert "moves too little" in answer["next_step"]
flow = next(change for change in answer["changes"] if change["metric"] == "optical_flow_dis")
assert flow["judged"]["interval"]["high"] < -0.4

# Two people see no difference in any pair. This is the file that the page saves.
page = Path("vote.html").read_text(encoding="utf-8")
shown = json.loads(re.findall(r'id="content">(.*?)</script>', page, flags=re.DOTALL)[0])
votes = [{"left": pair["clips"][0]["id"], "right": pair["clips"][1]["id"], "choice": "same"} for pair in shown["pairs"]]
for session in "a" * 16, "b" * 16:
    ballot = {"pdmd_votes": 1, "question": shown["question"], "session": session, "votes": votes}
    Path(f"{session}.json").write_text(json.dumps(ballot))
ballots = "--votes", f"{'a' * 16}.json", "--votes", f"{'b' * 16}.json"
(preference,) = json.loads(run("compare", *both, *ballots, "--json", "-", code=1))["people"]
assert (preference["people"], preference["votes"], preference["ties"]) == (2, 16, 16)

needs = json.loads(run("train", "--teacher", "wan2.1-1.3b", "--gpus", "2", "--dry-run", "--json", "-"))
assert needs["gpus"] == 2
assert needs["memory_bytes"] == max(needs["moments"].values())
assert any(gpu["enough_memory"] and gpu["gpu_hours"] > 0 for gpu in needs["on"].values())
