"""Version 0.16.0, docs/gates.md and docs/files.md: a default gate that is turned off, and the images beside their
animations."""

from pathlib import Path

from common import run, write_clips

import pdmd
from pdmd.media import read_video, write_png

write_clips("base", 7)
write_clips("slower", 3)
run("compare", "base", "slower", "--flow", "dis-2", code=1)
motion_gates = "optical_flow", "dynamic_degree", "subject_motion"
tables = "".join(f"[gate.{name}]\nenabled = false\n" for name in motion_gates)
Path("gates.toml").write_text(f'extends = "default"\n{tables}')
run("compare", "base", "slower", "--flow", "dis-2", "--gates", "gates.toml")

for clip in list(Path("base").glob("*.mp4")):
    write_png(clip.with_suffix(".png"), read_video(clip).frames[0])
run("bench", "--suite", "diversity", "--media", "base", "--images", "--out", "images")
assert all(file.endswith(".png") for file in pdmd.results("images/base")["file"])
