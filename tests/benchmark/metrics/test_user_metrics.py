"""`--metric FILE.py:NAME` and `metrics=[...]`: a user's function is measured, judged and reported like any metric."""

import importlib
import json
import pickle
import re
import shutil
import sys
from functools import partial
from pathlib import Path

import numpy as np
import pytest
import torch
from typer.testing import CliRunner

import pdmd
from pdmd.benchmark import score
from pdmd.benchmark.features.dis import Dis
from pdmd.benchmark.judging.user_metric_caveats import SAME_VERSION
from pdmd.benchmark.metrics.common.spec import MetricSpec
from pdmd.benchmark.metrics.table import BUILT_IN, METRICS
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.run import Request, run_benchmark, run_suite
from pdmd.benchmark.suites import DIVERSITY, MOTION
from pdmd.cli import app
from pdmd.errors import UserError
from pdmd.media import read_video, write_video
from tests.acceptance.manual import ROOT, documented_code
from tests.support.advice import remedy
from tests.support.older_results import as_of_0_18

FILE = Path("my_metrics.py")
REDNESS, EXPOSURE = f"{FILE}:redness", f"{FILE}:exposure"


@pytest.fixture(autouse=True)
def folders(tmp_path, monkeypatch) -> None:
    """The manual's file of metrics, and a student that is half as bright as its base."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("pdmd.benchmark.running.networks.load", lambda *_: None)  # the networks with cached weights
    FILE.write_text(documented_code("docs/extend.md", "def redness"))
    for seed in range(6):
        picture = np.random.default_rng(seed).integers(100, 256, (4, 4, 3), np.uint8).repeat(8, 0).repeat(8, 1)
        clip = np.stack([np.roll(picture, shift, axis=1) for shift in range(3)])
        write_video(Path("base", f"{seed}.mp4"), clip, 8)
        write_video(Path("student", f"{seed}.mp4"), clip // 2, 8)


def compared(*metrics, out="results", **settings):
    return pdmd.compare("base", "student", metrics=list(metrics), out=out, quiet=True, **settings)


def student_value(comparison, name: str) -> float:
    return next(change.student for change in comparison.changes if change.metric == name)


def add(code: str) -> None:
    FILE.write_text(f"{FILE.read_text()}\n{code}\n")


def test_a_margin_adds_a_gate_and_a_plain_function_has_none() -> None:
    plain, comparison = compared(out="plain"), compared(REDNESS, EXPOSURE)
    assert comparison.statuses.keys() - plain.statuses.keys() == {"exposure"}
    assert plain.statuses.keys() <= comparison.statuses.keys()
    assert "exposure" in comparison.failed
    expected = np.mean([read_video(file).frames[..., 0].mean() / 255 for file in Path("student").iterdir()])
    assert student_value(comparison, "redness") == pytest.approx(expected)
    assert METRICS == BUILT_IN
    assert pickle.loads(pickle.dumps(comparison.changes)) == comparison.changes


def test_results_are_judged_and_worded_without_the_file() -> None:
    """That is the CI job: one step benchmarks, and another compares with the baseline."""
    with_file = compared(REDNESS, EXPOSURE)
    FILE.unlink()
    files = ["--json", "a.json", "--junit", "a.xml", "--markdown", "a.md", "--html", "a.html"]
    ran = CliRunner().invoke(app, ["compare", "results/base", "results/student", *files])
    assert ran.exit_code == 1
    assert remedy("exposure", with_file.results.student.result) == "the samples are too dark"
    assert str(pdmd.compare("results/base", "results/student")) == str(with_file)
    assert re.search(r"exposure: [\d.]+ darker", str(with_file))
    assert any("exposure" in failure for failure in json.loads(Path("a.json").read_text())["failures"])
    assert all("exposure" in Path(file).read_text() for file in files[1::2])


def test_a_file_of_gates_replaces_the_margin() -> None:
    Path("gates.toml").write_text("gate.exposure.margin = 0.9\ngate.red.margin = 0.01")
    add("red = MetricSpec('share of white', 'higher', of_sample=redness)")
    statuses = compared(f"{FILE}:red", EXPOSURE, gates="gates.toml").statuses
    assert (statuses["exposure"], statuses["red"]) == ("passed", "failed")


def test_an_edit_measures_again_but_not_the_flow(monkeypatch) -> None:
    before = student_value(compared(REDNESS), "redness")
    with monkeypatch.context() as patch:
        patch.setattr(score, "score_clip", None)  # nothing is measured again without an edit
        assert student_value(compared(REDNESS), "redness") == before
    FILE.write_text(FILE.read_text().replace("/ 255", "/ 510"))
    monkeypatch.setattr(Dis, "pairs", None)
    assert student_value(compared(REDNESS), "redness") == pytest.approx(before / 2)


def test_a_function_in_memory_is_never_taken_from_the_cache() -> None:
    """Its source does not show the variables that it reads."""
    for constant in 1.0, 2.0:

        def value(sample, constant=constant):
            return np.float32(constant)

        assert student_value(compared(value), "value") == constant


def test_a_module_that_python_does_not_import_again_leaves_no_stale_score(monkeypatch) -> None:
    """In a notebook, the old module's values would be cached under the checksum of the edited file."""
    add("import constants_of_metric\ndef constant(sample):\n    return constants_of_metric.VALUE")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for value in 1, 1000:
        Path("constants_of_metric.py").write_text(f"VALUE = {value}")
        importlib.invalidate_caches()
        compared(f"{FILE}:constant")
    del sys.modules["constants_of_metric"]
    assert student_value(compared(f"{FILE}:constant"), "constant") == 1000


def test_a_copy_in_another_folder_is_measured_too() -> None:
    """A metric may read a mask or a label that lies beside the sample."""
    add("def is_student(sample):\n    return sample.path.parent.name == 'student'")
    shutil.copytree("base", "student", dirs_exist_ok=True)
    assert student_value(compared(f"{FILE}:is_student"), "is_student") == 1


def test_closures_with_other_constants_count_as_other_code() -> None:
    def scaled_by(factor: int):
        def scaled(sample):
            sample.facts["peak"] = sample.frames.max()
            return factor * sample.frames.mean()

        return scaled

    compared(scaled_by(1), out="one")
    compared(scaled_by(2), out="two")
    assert "the base has other code for scaled" in " ".join(pdmd.compare("one/base", "two/student").caveats)
    assert (pdmd.results("one/base")["peak"] > 200).all()


@pytest.mark.parametrize(("scale", "value"), [("ratio", -227), ("share", 90)])
def test_a_value_that_its_scale_cannot_compare_is_refused(scale, value) -> None:
    """The gate would pass any loss."""
    add(f"odd = MetricSpec('', 'higher', scale='{scale}', of_sample=lambda sample: {value}, margin=0.02)")
    with pytest.raises(UserError, match=f'returned {value} for .*use scale="difference"'):
        compared(f"{FILE}:odd")


def test_a_baseline_without_the_metric_or_with_other_code_is_named() -> None:
    compared(out="without")
    compared(REDNESS, EXPOSURE, out="earlier")
    FILE.write_text(FILE.read_text().replace("/ 255", "/ 2.55"))
    compared(REDNESS, EXPOSURE)
    caveats = pdmd.compare("without/base", "results/student").caveats
    assert "exposure was not judged (the base was measured without it)" in caveats
    assert "redness was not compared (the base was measured without it)" in caveats
    assert "the base has other code for redness" in " ".join(pdmd.compare("earlier/base", "results/student").caveats)
    for student, problem in ("without/student", "without redness"), ("earlier/student", "with other code for redness"):
        with pytest.raises(UserError, match=f"{student} was measured {problem}; repeat its benchmark with --metric"):
            pdmd.compare("results/base", student, metrics=[REDNESS])


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ("raise ValueError('no face')", r"failed on \S+ \(ValueError in line \d+: no face\)"),
        ("import pdmd; pdmd.lpips([])", r"failed on \S+ \(UserError in line"),
        (
            "raise RuntimeError('no kernel')",
            r"failed on \S+ \(RuntimeError .*: no kernel\).* torch.enable_grad",
        ),
        ("raise SystemExit(0)", "failed on"),
        ("return float('inf')", "returned inf for"),
        ("import os; os.chdir('..'); open('weights.txt')", "failed on .* open files by absolute paths"),
        ("return '0.5'", "returned a str for"),
        ("return sample.frames.mean(axis=(1, 2, 3))", "returned a ndarray for"),
    ],
)
def test_a_failure_names_the_file_and_the_sample_and_keeps_the_samples(body, problem, renderer) -> None:
    add(f"def broken(sample):\n    {body}")
    with pytest.raises(UserError, match=f"--metric my_metrics.py:broken {problem}") as refusal:
        run_suite(Request(MOTION, [renderer], Path("out"), limit=2, batch_size=1, metrics=[f"{FILE}:broken"]))
    samples = list(Path("out").glob("*/media/*"))
    assert len(samples) == 2
    assert any(str(sample) in str(refusal.value) for sample in samples)
    assert "reuses the samples" in str(refusal.value)


def test_a_metric_that_lists_the_folder_once_sees_all_samples(renderer) -> None:
    add("import functools, os\nfiles_in = functools.cache(os.listdir)")
    add("def listed(sample): return sample.path.name in files_in(sample.path.parent)")
    (file,) = run_suite(Request(MOTION, [renderer], Path("out"), limit=3, batch_size=1, metrics=[f"{FILE}:listed"]))
    assert load(file).metric("listed").value == 1


@pytest.mark.parametrize(
    ("metric", "code", "problem"),
    [
        ("lpips", "", "give your own metric as FILE.py:NAME"),
        ("other.py:redness", "", "there is no file other.py"),
        ("my_metrics.py:rednes", "", "did you mean 'redness'"),
        ("my_metrics.py:limit", "limit = 3", "give a function of one sample, or a MetricSpec"),
        ("my_metrics.py:sharpness", "sharpness = redness", "rename your metric"),
        ("my_metrics.py:noise", "noise = redness", "rename your metric"),
        ("my_metrics.py:flicker", "flicker = redness", "rename your metric"),
        ("my_metrics.py:empty", "empty = MetricSpec('', 'higher')", "one of of_sample, of_seeds and of_flow"),
        (
            "my_metrics.py:m",
            "m = MetricSpec('', 'higher', scale='ratio', of_sample=redness, margin=20)",
            "out of range",
        ),
        (REDNESS, "import no_such_project", "No module named 'no_such_project'; .* PYTHONPATH"),
        (lambda sample: 1, "", "no lambda"),
    ],
)
def test_a_metric_that_cannot_work_is_refused_before_anything_is_measured(metric, code, problem) -> None:
    add(code)
    with pytest.raises(UserError, match=problem):
        compared(metric)
    assert not Path("results").exists()


@pytest.mark.parametrize("nothing", ["None", "float('nan')"])
def test_a_sample_without_a_value_is_left_out_unless_all_are(nothing: str) -> None:
    add(f"def faces(sample):\n    return {nothing} if sample.path.stem == '2' else 1")
    add(f"def never(sample): return {nothing}")
    comparison = compared(f"{FILE}:faces")
    assert next(change.n for change in comparison.changes if change.metric == "faces") == 5
    assert not comparison.ledger.gaps  # the base shows that the metric does not suit this sample
    with pytest.raises(UserError, match="never has no value for any sample"):
        compared(f"{FILE}:never")


def test_a_metric_that_needs_unknown_prompts_is_refused_only_if_it_has_a_gate(capsys) -> None:
    add("words = MetricSpec('words', 'higher', of_sample=lambda sample: len(sample.prompt), needs_prompt=True)")
    add("gated = MetricSpec('words', 'higher', of_sample=words.of_sample, needs_prompt=True, margin=1)")
    assert compared(f"{FILE}:words").statuses == compared(out="plain").statuses
    assert "name the prompts with --prompts" in " ".join(capsys.readouterr().err.split())
    with pytest.raises(UserError, match="gated has no value for any sample"):
        compared(f"{FILE}:gated", out="with-margin")
    Path("gates.toml").write_text("[gate.words]\nmargin = 1")
    with pytest.raises(UserError, match="neither result has 'words'"):
        compared(f"{FILE}:words", out="with-gates", gates="gates.toml")


def test_a_sample_without_a_prompt_can_go_to_another_process_and_its_copy_stays_watched(capsys) -> None:
    add("import copy, pickle")
    add("def remote(sample): return pickle.loads(pickle.dumps(sample)).frames.mean()")
    add("def copied(sample): return len(copy.copy(sample).prompt)")
    comparison = compared(f"{FILE}:remote", f"{FILE}:copied")
    expected = np.mean([read_video(file).frames.mean() for file in Path("student").iterdir()])
    assert student_value(comparison, "remote") == pytest.approx(expected)
    warnings = " ".join(capsys.readouterr().err.split())
    assert "remote pickles a sample with an empty prompt" in warnings
    assert "copied reads the prompt, but got an empty one" in warnings


def test_only_a_metric_that_relies_on_an_unknown_prompt_fails_its_gate() -> None:
    sound = {
        "printed": "repr(s)",
        "captioned": "replace(s, prompt='a cat').prompt[4]",
        "by_vars": "vars(s)['prompt']",
    }
    blind = {"with_file": "(s.prompt, s.path)", "or_nothing": "(s.path, s.prompt or '')"}
    add("from dataclasses import replace")
    for name, use in (sound | blind).items():
        add(f"{name} = MetricSpec('', 'higher', of_sample=lambda s: bool({use}), margin=0.1)")
    statuses = compared(*(f"{FILE}:{name}" for name in sound | blind)).statuses
    assert {statuses[name] for name in sound} == {"passed"}
    assert {statuses[name] for name in blind} == {"failed"}


@pytest.mark.parametrize(
    ("name", "status"), [("a {} runs-0", "passed"), ("wan_{}_0", "failed"), ("Wan output_{n}", "failed")]
)
def test_a_metric_gets_the_prompt_that_a_files_name_spells_out(name: str, status: str, capsys) -> None:
    for side in "base", "student":
        for file, animal in zip(sorted(Path(side).iterdir()), "cat dog fox owl hen elk".split(), strict=True):
            file.rename(file.with_stem(name.format(animal, n=file.stem)))
    add("letters = MetricSpec('', 'higher', of_sample=lambda s: len(s.prompt or s.path.stem), margin=0.1)")
    comparison = compared(f"{FILE.absolute()}:letters")  # a process gives each warning only once
    assert comparison.statuses["letters"] == status
    assert status == "failed" or student_value(comparison, "letters") == len("a cat runs")
    assert "name the prompts with --prompts" in " ".join(capsys.readouterr().err.split())


def test_stated_versions_alone_say_whether_the_code_is_the_same() -> None:
    source = FILE.read_text()
    pdmd.results("base", metrics=[EXPOSURE], out="unstated", quiet=True)
    for out, version, divisor in ("first", 1, 255), ("edited", 1, 250), ("raised", 2, 255):
        FILE.write_text(source.replace("margin=0.1", f"margin=0.1, version={version}").replace("255", str(divisor)))
        pdmd.results("base", metrics=[EXPOSURE], out=out, quiet=True)
    edited = pdmd.compare("first/base", "edited/base")
    assert edited.statuses["exposure"] == "passed"
    assert "other code" not in str(edited)
    assert (pdmd.results("edited/base")["exposure"] > pdmd.results("first/base")["exposure"]).all()
    assert pdmd.compare("first/base", "raised/base").failed == ["exposure"]
    assert pdmd.compare("unstated/base", "raised/base").failed == ["exposure"]
    assert pdmd.compare("unstated/base", "first/base").statuses["exposure"] == "passed"


def measure_version_1(folder: str, out: str, old: str = "", new: str = "") -> str:
    """Measure a folder with the manual's `exposure` under version=1, after an edit. Returns the result's folder."""
    source = documented_code("docs/extend.md", "def redness").replace("margin=0.1", "margin=0.1, version=1")
    FILE.write_text(source.replace(old, new))
    pdmd.results(folder, metrics=[EXPOSURE], out=out, quiet=True)
    return f"{out}/{folder}"


def test_a_new_scale_under_the_same_version_gets_a_caveat_in_every_format() -> None:
    """The new scale hides that the student is half as bright."""
    base = measure_version_1("base", "first")
    commented = pdmd.compare(base, measure_version_1("base", "commented", "255", "255  # white"))
    assert not [caveat for caveat in commented.caveats if "exposure" in caveat]
    rescaled = pdmd.compare(base, measure_version_1("student", "rescaled", "255", "127"))
    assert rescaled.statuses["exposure"] == "passed"
    assert len([caveat for caveat in rescaled.caveats if "exposure" in caveat]) == 1

    edited = measure_version_1("base", "edited", "255", "254")
    assert pdmd.compare(base, edited).verdict == commented.verdict
    files = ["--json", "a.json", "--junit", "a.xml", "--markdown", "a.md", "--html", "a.html"]
    ran = CliRunner().invoke(app, ["compare", base, edited, *files])
    assert ran.exit_code == 0
    for text in ran.output, *(Path(file).read_text("utf-8") for file in files[1::2]):
        assert SAME_VERSION in " ".join(text.split())


def test_accepting_an_edit_under_the_same_version_leaves_a_caveat_on_the_first_baseline() -> None:
    first, edited = measure_version_1("base", "first"), measure_version_1("base", "edited", "255", "254")
    for result in first, edited:
        assert CliRunner().invoke(app, ["compare", "baseline", result, "--accept", "--reason", "new"]).exit_code == 0
    comparison = pdmd.compare("baseline", edited)
    assert comparison.statuses["exposure"] == "passed"
    assert sum(SAME_VERSION in caveat for caveat in comparison.caveats) == 1


def test_a_gate_on_a_plain_function_needs_a_direction_only_for_a_rise(capsys) -> None:
    Path("gates.toml").write_text("gate.redness.margin = 0.1")
    comparison = compared(REDNESS, gates="gates.toml")
    assert comparison.statuses["redness"] == "failed"
    with pytest.raises(UserError, match='"higher" or "lower"; write redness = MetricSpec'):
        pdmd.compare("results/student", "results/base", gates="gates.toml")
    rise = next(change.base - change.student for change in comparison.changes if change.metric == "redness")
    for margin, status in (rise, "undecided"), (0.9, "passed"):
        Path("gates.toml").write_text(f"gate.redness.margin = {margin}")
        brighter = pdmd.compare("results/student", "results/base", gates="gates.toml")
        assert brighter.statuses["redness"] == status
        assert ("MetricSpec" in capsys.readouterr().err) == (status == "undecided")


@pytest.mark.parametrize("scale", ["/ 2.55", "/ 250", "/ 255  # of white"])
def test_an_edit_does_not_pass_against_a_result_of_0_11(scale: str) -> None:
    """Such a result cannot tell a comment from a new scale, which may hide a loss of any size."""
    compared(EXPOSURE, out="earlier")
    content = json.loads(Path("earlier/base/result.json").read_text())
    provenance = as_of_0_18(content)
    del provenance["user_metric_code"], provenance["statistics"]
    Path("earlier/base/result.json").write_text(json.dumps(content))
    FILE.write_text(FILE.read_text().replace("/ 255", scale))
    comparison = pdmd.compare("earlier/base", "student", metrics=[EXPOSURE], quiet=True)
    assert "exposure" in comparison.failed
    assert "any edit of its file counts); repeat the base's pdmd bench" in str(comparison)


def test_a_black_student_gets_its_verdict_although_a_metric_has_no_value() -> None:
    add("lit = MetricSpec('', 'higher', of_sample=lambda sample: sample.frames.max() > 9 or None, margin=0.1)")
    for file in Path("student").iterdir():
        write_video(file, np.zeros((3, 32, 32, 3), np.uint8), 8)
    assert {"lit", "blank"} <= set(compared(f"{FILE}:lit").failed)


def test_a_gate_for_the_other_suite_gets_a_caveat() -> None:
    add("variety = MetricSpec('', 'higher', of_seeds=lambda seeds: seeds.images.std(), margin=5)")
    assert "variety was not judged (it is for another suite)" in compared(f"{FILE}:variety").caveats


def test_objects_and_partials_are_metrics_and_run_without_gradients() -> None:
    class Aesthetic(torch.nn.Linear):
        def forward(self, sample):
            return super().forward(torch.from_numpy(sample.frames).float().mean((0, 1, 2))).numpy()

    def channel(sample, index):
        return sample.frames[..., index].mean()

    comparison = compared(Aesthetic(3, 1), partial(channel, index=0), out="red")
    assert {"Aesthetic", "channel"} <= {change.metric for change in comparison.changes}
    compared(partial(channel, index=2), out="blue")
    assert "the base has other code for channel" in " ".join(pdmd.compare("red/base", "blue/student").caveats)


def test_relative_paths_keep_their_meaning_if_a_file_changes_the_directory() -> None:
    job, file = Path.cwd(), Path("scorer/run.py").absolute()
    file.parent.mkdir()
    file.write_text("import os; os.chdir('scorer')\ndef seven(sample): return 7")
    assert student_value(compared(f"{file}:seven"), "seven") == 7
    assert Path.cwd() == job


def test_a_file_may_change_the_directory_and_import_from_its_package() -> None:
    Path("scorers/colour").mkdir(parents=True)
    for name, code in ("__init__", ""), ("colour/__init__", ""), ("units", "WHITE = 255"):
        Path(f"scorers/{name}.py").write_text(code)
    lines = "import os", "os.chdir('scorers')", "from ..units import WHITE", "def white(sample): return WHITE"
    Path("scorers/colour/run.py").write_text("\n".join(lines))
    assert student_value(compared("scorers/colour/run.py:white"), "white") == 255
    Path("loose.py").write_text("from .units import WHITE")
    with pytest.raises(UserError, match=r"for relative imports, put an __init__\.py"):
        compared("loose.py:WHITE")


def test_new_weights_are_not_hidden_by_the_cache() -> None:
    """The code does not name the file."""
    add("import numpy\ndef head(sample):\n    return numpy.load('head.' + 'npy')")
    for weight in 1.0, 2.0:
        np.save("head.npy", weight)
        assert student_value(compared(f"{FILE}:head"), "head") == weight


def test_a_metric_gets_the_whole_clip_in_the_diversity_of_clips(capsys) -> None:
    def seconds(sample):
        return float(len(sample.frames) / sample.fps)

    def spread(seeds):
        return seeds.images.std()

    Path("clips").mkdir()
    for number in range(4):
        shutil.copy(f"base/{number}.mp4", f"clips/{'cat' if number < 2 else 'dog'}_seed{number % 2}.mp4")
    metrics = [seconds, MetricSpec("levels", "higher", of_seeds=spread)]
    table = pdmd.results("clips", suite="diversity", clips=True, metrics=metrics, quiet=True)
    assert set(table["seconds"]) == {3 / 8}
    assert "the metric spread gets the middle frame of each clip" in capsys.readouterr().err


def test_comparisons_without_prompts_refuse_a_metric() -> None:
    for settings in {"same_seed": True}, {"as_sets": True}:
        with pytest.raises(UserError, match="--metric"):
            compared(REDNESS, **settings)


def test_a_sample_has_its_file_and_the_device() -> None:
    def matches(sample):
        return sample.device == "cpu" and np.array_equal(read_video(sample.path).frames, sample.frames)

    assert student_value(compared(matches), "matches") == 1


def test_metrics_of_seeds_and_of_flow_are_measured_where_they_fit(renderer, capsys) -> None:
    def spread(samples):
        return samples.images.std(axis=0).mean()

    class Pairs:
        def __init__(self, clip) -> None:
            self.count = 0

        def add(self, pair) -> None:
            self.count += pair.stride == 1

        def value(self) -> int:
            return self.count

    metrics = [MetricSpec("levels", "higher", of_seeds=spread), MetricSpec("pairs", "higher", of_flow=Pairs)]
    (file,) = run_suite(Request(MOTION, [renderer], Path("motion"), limit=1, quiet=True, metrics=metrics))
    assert load(file).metric("Pairs_dis").value == int(pdmd.results(file.parent)["frames"][0]) - 1
    assert "the metric spread is not measured" in capsys.readouterr().err
    (file,) = run_suite(Request(DIVERSITY, [renderer], Path("diversity"), limit=1, quiet=True, metrics=metrics))
    assert load(file).metric("spread").value > 0
    assert "the metric Pairs is not measured" in capsys.readouterr().err


@pytest.mark.integration
def test_a_gate_of_the_user_stops_a_run_early_and_has_a_row(make_renderer) -> None:
    class Darker(make_renderer):
        def generate(self, *arguments, **keywords):
            return (0.9 * super().generate(*arguments, **keywords)).astype(np.uint8)

    FILE.write_text(FILE.read_text().replace("margin=0.1", "margin=0.001"))
    models = [make_renderer("one"), Darker("two")]
    request = Request(MOTION, models, Path("out"), limit=40, base="one", until_decided=True, metrics=[EXPOSURE])
    run = run_benchmark(request)
    files, report = run.files, run.report
    assert "exposure" in load(files[1]).provenance["stopped"]["failed"]
    assert load(files[1]).expected == 16
    assert "exposure" in [row[0] for row in report.screen_tables[0].rows]
    assert "it also fails on exposure" in report.students[0].remarks


@pytest.mark.integration
def test_the_example_gives_vbench_s_own_values() -> None:
    pytest.importorskip("vbench", reason="VBench is not installed")
    from vbench.temporal_flickering import temporal_flickering

    shutil.copy(ROOT / "examples" / "vbench_metrics.py", ".")
    comparison = compared("vbench_metrics.py:temporal_flickering")
    assert comparison.statuses["temporal_flickering"] == "passed"  # a darker clip changes less
    for side in "base", "student":
        mean, clips = temporal_flickering([str(file) for file in sorted(Path(side).iterdir())])
        assert load(Path("results", side, "result.json")).metric("temporal_flickering").value == pytest.approx(mean)
        ours = pdmd.results(Path("results", side)).sort_values("file")["temporal_flickering"]
        assert ours.tolist() == pytest.approx([clip["video_results"] for clip in clips])


@pytest.mark.integration
def test_the_example_loads_its_network_once_on_the_device(monkeypatch) -> None:
    """VBench's own function runs, with a stand-in for DINO that sees only the mean colour."""
    pytest.importorskip("vbench", reason="VBench is not installed")
    loaded = []

    def from_hub(*name: str, skip_validation: bool) -> torch.nn.Module:
        loaded.append(name)
        return torch.nn.Sequential(torch.nn.AdaptiveAvgPool2d(1), torch.nn.Flatten())

    monkeypatch.setattr(torch.hub, "load", from_hub)
    comparison = compared(f"{ROOT}/examples/vbench_metrics.py:subject_consistency")
    assert student_value(comparison, "subject_consistency") == pytest.approx(1, abs=0.01)
    assert len(loaded) == 1
