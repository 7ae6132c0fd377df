"""First frames of image-to-video pairs: they show what is described, hashed, made once; clips of them are measured."""

import shlex
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.commands.benching.dry_run.stand_ins import plan_model
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.results import schema
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.running.first_frames import Renders, attach, check_model, first_frame_prompt, named_files, prepare
from pdmd.benchmark.samples.manifest import read_manifest
from pdmd.benchmark.suites import FIRST_FRAMES, get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.prompt_files.prompt_set import first_frames_record
from pdmd.media import read_video, write_png
from pdmd.sprites import grammar, reader, world
from pdmd.teachers import compute_in
from pdmd.teachers.sources.find import find_sampled

SUITE = get_suite(FIRST_FRAMES)


def test_rendered_first_frames_show_what_the_pair_describes(renderer, tmp_path, monkeypatch, cli, capsys) -> None:
    monkeypatch.setattr("pdmd.sample.load_source", lambda source, *_: renderer)
    command = "bench", "prepare-i2v", "--model", "sprites", "--limit", 4, "--out", tmp_path
    assert cli(*command) == 0
    assert str(tmp_path / "manifest.jsonl") in capsys.readouterr().out
    made = read_manifest(tmp_path / "manifest.jsonl")
    pairs = load_prompts(SUITE, "sprites").prompts[:4]
    assert [(s.id, s.seed) for s in made] == [(p.id, p.number) for p in pairs]
    for sample, pair in zip(made, pairs, strict=True):
        assert reader.fidelity(grammar.parse(pair.image), reader.read(read_video(tmp_path / sample.file).frames)) == 1
        assert sample.sha256 == sha256(tmp_path / sample.file)
    times = [(tmp_path / s.file).stat().st_mtime_ns for s in made]
    assert cli(*command) == 0
    assert [(tmp_path / s.file).stat().st_mtime_ns for s in made] == times  # made once
    assert not renderer.asked  # they are rendered, whatever the model


def test_other_first_frames_are_the_models_own_of_the_description(make_renderer, tmp_path) -> None:
    class Open(make_renderer):
        domain = "open"

        def generate(self, prompts, seeds, frames):
            self.asked += zip(prompts, seeds, strict=True)
            assert frames == 1
            return make_renderer().generate(["a red circle"] * len(prompts), seeds, 1)

    pairs = load_prompts(SUITE, "open")
    model = Open()
    prepare(Generation(SUITE, replace(pairs, prompts=pairs.prompts[:2]), model, batch_size=2), tmp_path)
    assert model.asked == [(p.image, p.number) for p in pairs.prompts[:2]]
    with pytest.raises(UserError, match="prompt x has no 'image'"):
        first_frame_prompt(replace(pairs.prompts[0], id="x", image=None), "open")


@pytest.fixture
def make_heir(make_renderer):
    """A model whose clips show what the first frame shows and do what the text says."""

    class Heir(make_renderer):
        first_frames = True

        def generate(self, prompts, seeds, frames, images):
            seen = [reader.read(image[None]).factors for image in images]
            shown = [{name: factors[name] for name in world.IMAGE_FACTORS} for factors in seen]
            texts = [grammar.prompt(s | grammar.parse(p)) for s, p in zip(shown, prompts, strict=True)]
            return super().generate(texts, seeds, frames)

    return Heir


@pytest.mark.integration
def test_models_start_from_rendered_first_frames(make_renderer, make_heir, tmp_path) -> None:
    blind = make_renderer("blind")
    blind.first_frames = True  # it takes the first frame and shows another
    paths = run_suite(Request(SUITE, [make_heir("heir"), blind], tmp_path, limit=4, quiet=True))
    heir, other = (schema.load(path) for path in paths)
    assert heir.metric("fidelity").value > 0.9  # after H.264
    assert other.metric("fidelity").value < 0.9 * heir.metric("fidelity").value  # both show what the text states
    assert heir.metric("optical_flow_dis").n == 4
    (base,) = [m.command for m in heir.missing if m.metric == "frechet_sprites"]
    assert base.endswith("--model sprites-i2v")
    frames = read_manifest(tmp_path / "first-frames" / "manifest.jsonl")
    kept = heir.generation["first_frames"]
    assert {key: row["sha256"] for key, row in kept["of"].items()} == {s.id: s.sha256 for s in frames}
    assert kept["sha256"] == other.generation["first_frames"]["sha256"]
    for page in ("report.md", "report.html"):
        assert kept["sha256"] in (tmp_path / "heir" / page).read_text()
    for record in ("generation.json", None):  # measured again, by its own record and by file names
        clips = {"media": [tmp_path / "heir"], "domain": "sprites", "reports": False}
        (again,) = run_suite(Request(SUITE, [], tmp_path / "again", limit=4, quiet=True, **clips))
        assert schema.load(again).metric("fidelity").value == heir.metric("fidelity").value
        if record:
            (tmp_path / "heir" / record).unlink()
            (tmp_path / "heir" / "manifest.jsonl").unlink()


def test_another_first_frame_is_another_sample(make_heir, tmp_path) -> None:
    run_suite(Request(SUITE, [make_heir()], tmp_path, limit=3, quiet=True, reports=False))
    before = read_manifest(tmp_path / "renderer" / "manifest.jsonl")
    given = tmp_path / "given"
    given.mkdir()
    for i, sample in enumerate(read_manifest(tmp_path / "first-frames" / "manifest.jsonl")):
        image = read_video(tmp_path / "first-frames" / sample.file).frames[0]
        write_png(given / f"{sample.id}.png", image if i else image[:, ::-1].copy())
    model = make_heir()
    run_suite(Request(SUITE, [model], tmp_path, limit=3, quiet=True, reports=False, first_frames=given))
    after = read_manifest(tmp_path / "renderer" / "manifest.jsonl")
    assert [a.identity == b.identity for a, b in zip(before, after, strict=True)] == [False, True, True]
    with pytest.raises(UserError, match="has no first frame of prompt v003"):
        run_suite(Request(SUITE, [model], tmp_path / "none", limit=4, quiet=True, first_frames=given))
    with pytest.raises(UserError, match="no folder of first frames"):
        run_suite(Request(SUITE, [model], tmp_path / "none", quiet=True, first_frames=tmp_path / "nowhere"))
    assert not (tmp_path / "none").exists()


def test_first_frames_of_other_prompts_and_damaged_ones_are_refused(tmp_path) -> None:
    pairs = load_prompts(SUITE, "sprites")
    two = replace(pairs, prompts=pairs.prompts[:2])
    (first, second) = prepare(Generation(SUITE, two, Renders("sprites")), tmp_path)
    assert [p.first_frame.sha256 for p in attach(two, tmp_path).prompts] == [first.sha256, second.sha256]
    other = replace(two, prompts=(replace(two.prompts[0], image=two.prompts[1].image, text=""), two.prompts[1]))
    with pytest.raises(UserError, match="was made for another prompt than v000"):
        attach(other, tmp_path)
    (tmp_path / first.file).write_bytes((tmp_path / second.file).read_bytes())
    with pytest.raises(UserError, match="is damaged"):
        attach(two, tmp_path)


def test_suites_and_models_that_do_not_fit_are_refused(
    renderer, make_heir, tmp_path, monkeypatch, cli, refused
) -> None:
    heir = make_heir("heir")
    with pytest.raises(UserError, match="model renderer takes no first frame"):
        run_suite(Request(SUITE, [renderer], tmp_path / "none", quiet=True))
    with pytest.raises(UserError, match="but suite motion has none"):
        run_suite(Request(get_suite("motion"), [heir], tmp_path / "none", quiet=True))
    heir.domain = "open"
    with pytest.raises(
        UserError, match=r"needs --first-frames first-frames for heir.*: pdmd bench prepare-i2v --model"
    ):
        run_suite(Request(SUITE, [heir], tmp_path / "none", quiet=True))
    with pytest.raises(UserError, match="needs first frames itself"):
        prepare(Generation(SUITE, load_prompts(SUITE, "open"), heir), tmp_path / "none")
    assert not (tmp_path / "none").exists()
    heir.domain = "sprites"
    monkeypatch.setattr("pdmd.sample.load_source", lambda source, *_: heir)
    command = "bench", "--model", "sprites", "--limit", 1, "--quiet", "--out", tmp_path, "--suite"
    assert cli(*command, "all") == 0
    assert {path.parent.parent.name for path in tmp_path.glob("*/*/result.json")} == {"motion-i2v"}
    assert "--first-frames is for suite motion-i2v" in refused(*command, "motion", "--first-frames", tmp_path)


def test_the_printed_command_makes_the_frames_that_the_run_needs(renderer, make_heir, tmp_path, monkeypatch, cli):
    monkeypatch.setattr("pdmd.sample.load_source", lambda source, *_: renderer)
    folder, heir = tmp_path / "frames", make_heir("heir")
    assert cli("bench", "prepare-i2v", "--model", "sprites", "--limit", 1, "--out", folder) == 0
    request = Request(SUITE, [heir], tmp_path / "bench", limit=2, first_frames=folder, quiet=True, reports=False)
    with pytest.raises(UserError, match="make it with: pdmd ") as refusal:
        run_suite(request)
    assert cli(*shlex.split(str(refusal.value).partition("make it with: pdmd ")[2])) == 0
    assert len(read_manifest(folder / "manifest.jsonl")) == 2
    assert run_suite(request)
    heir.domain = "open"
    with pytest.raises(UserError, match=r"needs --first-frames .* --limit 2"):
        replace(request, first_frames=None)


@pytest.mark.parametrize(
    ("code", "is_refused"),
    [
        ("def make(prompt, seed, image): ...", False),
        ("from engine import make", False),
        ("def make(prompt, seed): ...", True),
    ],
)
def test_a_dry_run_reads_whether_a_function_takes_a_first_frame(tmp_path, code: str, is_refused: bool) -> None:
    """It does not run the file, and refuses only what the file's text rules out."""
    (tmp_path / "mine.py").write_text(f"raise SystemExit('it loads weights')\n{code}\nmake.domain = 'sprites'\n")
    model = plan_model(find_sampled(f"{tmp_path}/mine.py:make"), compute_in("cpu", None))
    with pytest.raises(UserError, match="takes no first frame") if is_refused else nullcontext():
        check_model(SUITE, model, None, None, None)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("@with_image", ""),
        ("", "make = with_image(make)"),
        ("", "functools.update_wrapper(make, from_text)"),
        ("", "if TEXT_ONLY:\n    def make(prompt, seed): ..."),
        ("", "from engine import from_text as make"),
    ],
)
def test_a_dry_run_allows_for_a_wrapper_that_supplies_the_image(tmp_path, before: str, after: str) -> None:
    """The function that has the name in the end may take only a prompt and a seed."""
    (tmp_path / "mine.py").write_text(f"{before}\ndef make(prompt, seed, image): ...\n{after}\n")
    model = plan_model(find_sampled(f"{tmp_path}/mine.py:make"), compute_in("cpu", None))
    check_model(get_suite("motion"), model, None, None, None)


@pytest.mark.parametrize(
    ("table", "advice"),
    [
        ("prompt\na dog", r"as files ID.png, such as p001.png$"),
        ("prompt,first_frame\na dog,x.png", "ID.png.*if 'first_frame' in .* call that column 'image'"),
        ("prompt,image_path\na dog,imgs/x.png", "has no image file .*imgs.x.png"),
        ("prompt,image\na dog,x.png", "has no image file .*x.png"),
        ("prompt,image\na dog runs,a dog", "pdmd bench prepare-i2v"),
    ],
)
def test_only_described_first_frames_are_to_be_generated(make_heir, tmp_path, table: str, advice: str) -> None:
    """prepare-i2v refuses prompts without a description."""
    heir, file = make_heir(), tmp_path / "prompts.csv"
    heir.domain = "open"
    file.write_text(table)
    with pytest.raises(UserError, match=advice):
        check_model(SUITE, heir, None, file, None)


def own_images(folder: Path, *names: str) -> list[Path]:
    folder.mkdir()
    for number, name in enumerate(names):
        write_png(folder / name, np.full((8, 8, 3), 50 * number, np.uint8))
    return [folder / name for name in names]


@pytest.mark.parametrize("column", ["image", "image_path", "file_name", "Image Path"])
def test_a_file_of_prompts_names_first_frames_as_for_training(tmp_path, column: str) -> None:
    images, file = own_images(tmp_path / "photos", "b.png", "a.png"), tmp_path / "prompts.csv"
    file.write_text(f"text,{column}\na dog runs,photos/b.png\na cat jumps,photos/a.png\n")
    prompts = named_files(load_prompts(SUITE, "open", file), file)
    assert [prompt.first_frame.path for prompt in prompts.prompts] == images
    assert "sha256" in first_frames_record(prompts)["first_frames"]
    images[1].unlink()
    with pytest.raises(UserError, match=r"has no image file .*photos.a\.png; correct"):
        named_files(load_prompts(SUITE, "open", file), file)


def test_a_folder_of_captions_has_its_own_first_frames(tmp_path) -> None:
    (image,) = own_images(tmp_path / "data", "dog.png")
    image.with_suffix(".txt").write_text("a dog runs")
    (prompt,) = named_files(load_prompts(SUITE, "open", image.parent), image.parent).prompts
    assert prompt.first_frame.path == image


@pytest.mark.parametrize("names", [("p001.png", "p002.png"), ("a dog runs home.png", "a cat jumps up.png")])
def test_first_frames_in_a_folder_need_no_description(tmp_path, names) -> None:
    """Their checksums are recorded all the same, so that results from other first frames are not compared."""
    images, file = own_images(tmp_path / "frames", *names), tmp_path / "prompts.txt"
    file.write_text("a dog runs home\na cat jumps up\n")
    prompts = attach(load_prompts(SUITE, "open", file), tmp_path / "frames")
    assert [prompt.first_frame.path for prompt in prompts.prompts] == images
    assert first_frames_record(prompts)["first_frames"]["of"]["p002"] == {"image": "", "sha256": sha256(images[1])}
