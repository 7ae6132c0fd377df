"""Seeded folders of tiny samples, as tools and people leave them: a base's folder and a student's.

`write_case(place, seed)` draws a layout, a pattern of names, some files that are no samples and perhaps a manifest. The
student's folder usually looks like the base's, and sometimes differs in one of these choices.
"""

import io
import json
import random
import tempfile
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path, PurePosixPath

import numpy as np
from PIL import Image

from pdmd.benchmark.samples.manifest import Sample, manifest_line
from pdmd.benchmark.suites import DIVERSITY, MOTION, load_prompts
from pdmd.media import write_video

SIDE = 32  # pixels
SCENES = 24
OWN_PROMPTS = ["a red fox runs", "two dogs play in the snow", "route 66", "boat", "A Boat!", "a grid of city streets"]
#: {text}, {id} and {line} belong to the prompt. {seed} counts its samples, and {count} counts all files of the folder.
NAMES = [
    *["{text}", "{id}", "{text}-{seed}", "{id}_seed{seed}", "{text}_seed_{seed}", "{text}/{seed}", "{id}/seed{seed}"],
    *["{count:04}", "{line}_{seed}", "clip_{count}", "p{line}_s{seed}", "{count:04}_{text}", "{text:.21}_{seed}"],
    *["ComfyUI_{count:05}_", "{text}_{count:05}_", "{text}/ComfyUI_{seed:05}_", "wan_{count:05}", "{text}_{time}"],
    *["rank{rank}_{text}-{seed}", "{side}_{text}_{seed}", "{text}_step500_{seed}", "run{rank}/{text}_{seed}"],
    *["animals/{line}_{seed}", "{text}_{random}", "{text}_cfg7.5_seed{seed}", "output_20260102_1200{count:02}"],
    "t2v-1.3B_832*480_1_1_{text}_20260102_1200{count:02}",
]
FRAME_NAMES = ["frame_{:04}.png", "{}.png", "{:05}_rgb.jpg", "ComfyUI_{:05}_.webp", "frame_{:05}.webp"]
LAYOUTS = ["videos"] * 4 + ["images"] * 3 + ["frames"] * 3 + ["animations", "frozen", "one clip", "by pdmd", "by pdmd"]
#: The names of several videos in a folder of frames. They differ between the two sides, whereas the frames do not.
OUTPUTS = {"seeds inside": ["seed0", "seed1"], "takes inside": ["out_0", "out_1"], "outputs inside": ["fast", "slow"]}
#: What may lie beside the samples of each layout.
EXTRAS = {
    "videos": ["previews", "previews", "GIFs", "sound", "inputs", "clutter", "pieces"],
    "images": ["JPEGs", "thumbnails", "grid", "a video", "clutter"],
    "frames": ["video inside", "video inside", "GIF inside", "video beside", "cover", "clutter", *OUTPUTS],
    "animations": ["previews", "one is frozen", "clutter"],
    "frozen": ["clutter"],
    "one clip": ["video inside", "cover", "clutter"],
    "by pdmd": ["other seeds", "interrupted", "only media", "a video", "pieces"],
}


@dataclass(frozen=True)
class Style:
    """How one tool writes its samples. `start` is its first number, and it lacks the last `missing` samples."""

    layout: str
    name: str
    extras: frozenset[str]
    frame_name: str
    frames: int
    ending: str
    has_manifest: bool
    start: int = 0
    missing: int = 0

    def __str__(self) -> str:
        frames = f"{self.frames} x {self.frame_name}" if self.layout in ("frames", "one clip") else ""
        parts = [self.layout, self.name, frames, *sorted(self.extras), "manifest" * self.has_manifest]
        return ", ".join(filter(None, parts))


@dataclass(frozen=True)
class Case:
    """The two `folders` that a user would name, the base's first, and the `styles` in which they were written."""

    folders: list[Path]
    styles: list[Style]


def write_case(place: Path, seed: int) -> Case:
    rng = random.Random(seed)
    base = _draw_style(rng)
    student = _vary(base, rng)
    prompts = _draw_prompts(rng, base)
    seeds = rng.choice([1, 1, 2, 3])
    folders = []
    for side, style in ("base", base), ("student", student):
        folders.append(_write_folder(place / side, style, prompts, seeds, rng))
    return Case(folders, [base, student])


def _draw_style(rng: random.Random) -> Style:
    layout = rng.choice(LAYOUTS)
    return Style(
        layout=layout,
        name=rng.choice([name for name in NAMES if layout != "frozen" or name.endswith("05}_")]),
        extras=frozenset(extra for extra in EXTRAS[layout] if rng.random() < 0.25),
        frame_name=rng.choice(FRAME_NAMES),
        frames=rng.choice([2, 3, 5, 9, 15]),
        ending=rng.choice([".png", ".png", ".jpg", ".webp"] if layout == "images" else [".mp4", ".mp4", ".gif"]),
        has_manifest=layout in ("videos", "images", "frames") and rng.random() < 0.12,
    )


def _vary(style: Style, rng: random.Random) -> Style:
    variants = [
        *[style] * 3,
        replace(style, name=rng.choice(NAMES)),
        replace(style, start=rng.choice([1, 8])),
        replace(style, missing=1),
        replace(style, extras=frozenset(rng.sample(EXTRAS[style.layout], 1))),
        _draw_style(rng),
    ]
    return rng.choice(variants)


def _draw_prompts(rng: random.Random, style: Style) -> dict[str, str]:
    """Return texts by id: a suite's prompts, a user's own, or some of both."""
    count = rng.randint(1, 5)
    suite = DIVERSITY if style.layout == "images" else MOTION
    of_suite = {prompt.id: prompt.text for prompt in load_prompts(suite, "open").prompts[:count]}
    own = {f"p{line:03}": text for line, text in enumerate(rng.sample(OWN_PROMPTS, count), 1)}
    return rng.choice([of_suite, own, own, dict(list(of_suite.items())[:1]) | own])


def _write_folder(folder: Path, style: Style, prompts: dict[str, str], seeds: int, rng: random.Random) -> Path:
    planned = _plan_samples(folder.name, style, prompts, seeds, rng)
    if style.layout == "one clip":
        planned = [replace(planned[0], file=".")]
    samples = []
    for scene, sample in enumerate(planned):
        samples.append(replace(sample, file=_write_sample(folder, sample.file, scene % SCENES, style)))
    _write_loose_files(folder, style)
    if style.has_manifest:
        rows = [{"id": row.id, "seed": row.seed, "file": row.file, "prompt": row.prompt} for row in samples]
        write(folder / "manifest.jsonl", "".join(json.dumps(row) + "\n" for row in rows).encode())
    if style.layout == "by pdmd":
        _write_records(folder, samples, style, len(prompts), seeds)
    return folder / "media" if "only media" in style.extras else folder


def _plan_samples(side: str, style: Style, prompts: dict[str, str], seeds: int, rng: random.Random) -> list[Sample]:
    """Return the samples of one folder. Their files have no ending yet."""
    name = "media/{id}-{seed}" if style.layout == "by pdmd" else style.name
    samples: dict[str, Sample] = {}
    for line, (id, text) in enumerate(prompts.items()):
        for seed in range(seeds):
            count = style.start + len(samples)
            numbers = {"line": line, "seed": seed, "count": count, "rank": line % 2, "random": rng.randrange(1000)}
            time = 1767000000 + 60 * count + 5000 * (side == "student")
            file = name.format(text=text[:60], id=id, side=side, time=time, **numbers)
            samples.setdefault(file, Sample(id, text, seed, file))
    return list(samples.values())[: max(1, len(samples) - style.missing)]


def _write_sample(folder: Path, name: str, scene: int, style: Style) -> str:
    """Write one sample and the files that belong to it. Return the sample's file."""
    if style.layout in ("frames", "one clip"):
        for number in range(style.frames):
            frame = style.frame_name.format(number + 1)
            write(folder / name / frame, picture(scene, PurePosixPath(frame).suffix, shift=number))
        file = name
    elif style.layout == "images":
        file = name + style.ending
        write(folder / file, picture(scene, style.ending))
    elif style.layout == "frozen" or ("one is frozen" in style.extras and scene == 1):
        file = name + ".webp"
        write(folder / file, picture(scene, ".webp"))
    else:
        ending = {"animations": ".webp", "by pdmd": ".mp4"}.get(style.layout, style.ending)
        file = name + ending
        write(folder / file, clip(scene, ending))

    path = PurePosixPath(name)
    companions = {
        "previews": (f"{name}.png", picture(scene, ".png")),
        "GIFs": (f"{name}.gif", clip(scene, ".gif")),
        "sound": (f"{name}-audio.mp4", clip(scene, ".mp4")),
        "inputs": (f"inputs/{scene}.png", picture(scene, ".png")),
        "JPEGs": (f"{name}.jpg", picture(scene, ".jpg")),
        "thumbnails": (f"{path.parent}/thumbnails/{path.name}.png", picture(scene, ".png", side=SIDE // 2)),
        "video inside": (f"{name}/video.mp4", clip(scene, ".mp4")),
        "GIF inside": (f"{name}/preview.gif", clip(scene, ".gif")),
        "video beside": (f"{name}.mp4", clip(scene, ".mp4")),
        "cover": (f"{name}/cover.png", picture(scene, ".png")),
    }
    for extra in sorted(style.extras & companions.keys()):
        companion, content = companions[extra]
        write(folder / companion, content)
    for extra in sorted(style.extras & OUTPUTS.keys()):
        for number, output in enumerate(OUTPUTS[extra], start=1 + (folder.name == "student")):
            write(folder / name / f"{output}.mp4", clip((scene + number) % SCENES, ".mp4"))
    if "pieces" in style.extras and file.endswith(".mp4"):
        write_pieces(folder / file, clip(scene, ".mp4"))
    return file


def write_pieces(long_clip: Path, content: bytes) -> None:
    """Write what VBench-Long leaves beside a clip when it measures subject consistency (Vchitect/VBench,
    vbench2_beta_long: `split_video_into_clips` and `create_video_from_first_frames` in utils.py)."""
    name = long_clip.stem
    for number in range(2):
        write(long_clip.parent / "split_clip" / name / f"{name}_{number:03d}.mp4", content)
    write(long_clip.parent / "subject_consistency_cat_firstframes_videos" / f"{name}.mp4", content)


def _write_loose_files(folder: Path, style: Style) -> None:
    if "grid" in style.extras:
        write(folder / "grid-0001.png", _encoded([Image.fromarray(np.hstack([_pixels(0), _pixels(1)]))], ".png"))
    if "a video" in style.extras:
        write(folder / "slideshow.mp4", clip(0, ".mp4"))
    if "clutter" in style.extras:
        write(folder / "log.txt", b"done\n")
        write(folder / "._hidden.png", b"\0\5\26\7")
        write(folder / "latents.pt", b"PK\3\4\0\0")


def _write_records(folder: Path, samples: list[Sample], style: Style, prompts: int, seeds: int) -> None:
    """Write what `pdmd sample --prompts` keeps beside its samples."""
    samples = [replace(sample, identity=f"{sample.id} {sample.seed}") for sample in samples]
    last_seeds = [seeds - 1] if "other seeds" in style.extras else list(range(seeds))
    manifests = {"manifest.jsonl": [sample for sample in samples if sample.seed in last_seeds]}
    if "interrupted" in style.extras:
        manifests = {"manifest.jsonl": [], "manifest-0.jsonl": manifests["manifest.jsonl"]}
    if len(last_seeds) < seeds:
        manifests["others.jsonl"] = [sample for sample in samples if sample.seed not in last_seeds]
    for name, rows in manifests.items():
        write(folder / name, "".join(map(manifest_line, rows)).encode())
    record = {
        "suite": {"name": "motion", "version": 1, "seeds": last_seeds},
        "model": {"name": folder.name, "domain": "open", "kind": "function"},
        "prompts": {"file": "prompts.txt", "version": 0, "sha256": "0" * 64, "domain": "open", "n": prompts},
        "media": {"fps": "8", "frames": None},
        "only_samples": True,
    }
    write(folder / "generation.json", json.dumps(record).encode())


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


@cache
def picture(scene: int, ending: str, shift: int = 0, side: int = SIDE) -> bytes:
    """Return the file of a scene's picture, after the camera has moved by `shift` pixels."""
    return _encoded([Image.fromarray(_pixels(scene, shift)).resize((side, side))], ending)


@cache
def clip(scene: int, ending: str) -> bytes:
    """Return the file of a pan over a scene."""
    frames = [_pixels(scene, shift) for shift in range(3)]
    if ending != ".mp4":
        return _encoded([Image.fromarray(frame) for frame in frames], ending)
    with tempfile.TemporaryDirectory() as folder:
        write_video(Path(folder, "clip.mp4"), np.stack(frames), 8)
        return Path(folder, "clip.mp4").read_bytes()


def _pixels(scene: int, shift: int = 0) -> np.ndarray:
    coarse = np.random.default_rng(scene).integers(0, 256, (4, 8, 3), np.uint8)
    return np.asarray(Image.fromarray(coarse).resize((2 * SIDE, SIDE)))[:, shift : shift + SIDE]


def _encoded(frames: list[Image.Image], ending: str) -> bytes:
    file = io.BytesIO()
    animation = {"save_all": True, "append_images": frames[1:], "duration": 125} if len(frames) > 1 else {}
    frames[0].save(file, Image.registered_extensions()[ending], **animation)
    return file.getvalue()
