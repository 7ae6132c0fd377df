"""Version 0.2.0, docs/compare.md, "In CI" and "Over time": accept baselines, judge against them, draw the history."""

import xml.etree.ElementTree as ET
from pathlib import Path

from common import read_json, run, write_clips

for name, speed in ("monday", 8), ("tuesday", 7), ("friday", 4):
    write_clips(name, speed)
run("bench", "--suite", "motion", "--media", "monday", "--media", "tuesday", "--media", "friday", "--out", "week")
for name in "monday", "tuesday":
    run("compare", "baseline", f"week/{name}", "--accept", "--reason", f"the student of {name}")
assert len(read_json("baseline/result.json")["provenance"]["accepted"]) == 2

run("compare", "baseline", "week/friday", "--json", "ci.json", "--junit", "ci.xml", "--markdown", "ci.md", code=1)
answer = read_json("ci.json")
assert (answer["first"]["old"]["model"], answer["old"]["model"], answer["new"]["model"]) == (
    "monday",
    "tuesday",
    "friday",
)
assert ET.parse("ci.xml").find(".//testcase[@name='optical_flow_dis']/failure") is not None
assert "FAILED" in Path("ci.md").read_text(encoding="utf-8").splitlines()[0]

run("history", "baseline", "week", "--out", "over-time")
assert "friday" in Path("over-time/history.html").read_text(encoding="utf-8")
