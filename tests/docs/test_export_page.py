"""The programs in docs/export.md sample a student of the default recipe as pdmd does."""

import re
from pathlib import Path

import pytest
from diffusers import WanPipeline

import pdmd
from pdmd.export.formats import export
from pdmd.media import read_video
from pdmd.sample import load_model
from tests.acceptance.manual import documented_code
from tests.acceptance.stand_ins import write_lora
from tests.support.round_trip import PROMPTS, difference, watched

PAGE = Path(__file__).resolve().parents[2] / "docs" / "export.md"


@pytest.mark.integration
def test_the_programs_make_pdmds_own_sample(tiny, tmp_path, monkeypatch):
    """The page spells out the scheduler's values, so they must follow a change of the recipe."""
    monkeypatch.chdir(tmp_path)
    teacher = str(tiny("wan2.1"))
    short = {"generator_steps": 2, "batch": 2, "accumulate": 1, "pool": 0, "prompt_count": 8, "probe_every": 0}
    student = pdmd.distill(teacher, out="runs/wan", lr=0.01, ema=0, dtype="float32", quiet=True, **short)
    export("runs/wan", Path("wan-lora"), "lora")
    export("runs/wan", Path("wan-4step"))
    write_lora(Path("mine.safetensors"), Path(teacher))
    styled = load_model("runs/wan", lora=["mine.safetensors"])
    height, width = student.teacher.size
    for_tiny_model = {
        "Wan-AI/Wan2.1-T2V-1.3B-Diffusers": teacher,
        "a dog runs": PROMPTS[0],
        "cuda": "cpu",
        "bfloat16": "float32",
        "height=480": f"height={height}",
        "width=832": f"width={width}",
        "num_frames=81": f"num_frames={student.teacher.frames}",
        "length=512": f"length={student.teacher.length}",
    }

    with_loras, whole = re.findall(r"```python\n(import torch\n.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)
    with_style = re.sub(r"experts = .*\n", documented_code("docs/export.md", '"style"'), with_loras)
    for program, model in (with_loras, student), (with_style, styled), (whole, student):
        for old, new in for_tiny_model.items():
            program = program.replace(old, new)
        names: dict = {}
        for code in program, program[program.index("output = pipe(") :]:  # the call is repeated
            with watched(WanPipeline) as sample:
                exec(code, names)
            assert difference(model, sample) < 1e-4

    exec(documented_code("docs/api.md", "student = pdmd.load_student").replace("cuda", "cpu"), {})
    assert len(read_video(Path("clip.mp4")).frames) == student.teacher.frames
