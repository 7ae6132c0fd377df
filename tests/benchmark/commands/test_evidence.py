"""Single cases of the rule that a pass is about the model as it is now. test_green_jobs.py tests the whole kind."""

import json
import shutil
import sys
import time
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark.generating import reuse, writer
from pdmd.benchmark.render.formats.markdown_text import escape
from pdmd.benchmark.results.saved import read_saved
from pdmd.benchmark.results.seal import FIRST_RESULT, seal_of
from pdmd.errors import Stopped, UserError
from pdmd.media import write_png, write_video
from tests.support.ci_project import BUILT_IN, FUNCTION, KILLED, Checkout, Job, import_what_jobs_need, run
from tests.support.moving_squares import NAMES, clips
from tests.support.panning_clips import pan

pytestmark = pytest.mark.integration

PROMPTS = ["a", "b", "c", "d"]
ACCEPT = "--accept", "--reason=release"


@pytest.fixture(scope="module")
def released(tmp_path_factory) -> Path:
    import_what_jobs_need(tmp_path_factory.mktemp("imports"))
    folder = tmp_path_factory.mktemp("released")
    assert run(Job(compare=ACCEPT), Checkout(), folder) == [0, 0]
    return folder


@pytest.fixture
def project(released, tmp_path) -> Path:
    """A project with a baseline, whose runner has kept the output of the sound model."""
    return shutil.copytree(released, tmp_path / "project")


class Counted:
    """A function that counts its calls, and raises `error` in the call with the number `fails_at`."""

    fps = 8

    def __init__(self, name: str) -> None:
        self.__name__ = name
        self.calls, self.fails_at = 0, 0
        self.error: BaseException = Stopped()

    def __call__(self, prompt: str, seed: int) -> np.ndarray:
        self.calls += 1
        if self.calls == self.fails_at:
            raise self.error
        return pan(seed)


@pytest.fixture
def written(monkeypatch) -> list[str]:
    """The name of the model of each sample that is written."""
    names, note_finished = [], writer.note_finished
    monkeypatch.setattr(writer, "note_finished", lambda out, *rest: (names.append(out.name), note_finished(out, *rest)))
    return names


def bench(models: list[object], out: Path, **settings: object) -> list[Path]:
    return pdmd.bench("motion", models, out, prompts=PROMPTS, quiet=True, **settings)


# Which samples are judged


@pytest.mark.parametrize("prompts", [(0, 1), (2, 3), (4, 5), (6, 7)])
def test_black_clips_of_any_prompts_keep_an_early_round_from_passing(prompts, project) -> None:
    assert run(Job(("--until-decided",)), Checkout(damage="black", damaged_prompts=prompts), project) == [1]


def test_a_blur_from_a_file_of_settings_is_judged_although_old_samples_are_there(project) -> None:
    blurred = Checkout(damage="blur", damaged_prompts=tuple(range(1, 8)))
    assert run(Job(), blurred, project) == [1]
    assert run(Job(), Checkout(), project) == [0]
    assert [folder.name for folder in (project / "out" / FUNCTION / "earlier").iterdir()] == ["outdated"]


def test_samples_from_before_an_upgrade_are_not_judged(tmp_path) -> None:
    assert run(Job(compare=ACCEPT), Checkout(BUILT_IN), tmp_path) == [0, 0]
    assert run(Job(), Checkout(BUILT_IN, upgrades=(("diffusers", "99"),), has_library_bug=True), tmp_path) == [1]


def test_an_upgrade_costs_none_of_the_bases_clips_until_that_model_is_judged(tmp_path, monkeypatch, written) -> None:
    def sampled(**settings: object) -> list[str]:
        written.clear()
        pdmd.bench("motion", ["pans"], tmp_path, steps=[2, 1], limit=1, quiet=True, **settings)
        return list(written)

    assert sampled() == ["pans-2-steps", "pans-1-steps"]
    assert sampled() == []
    monkeypatch.setattr(reuse, "version_of", lambda name: "99")
    monkeypatch.setattr("pdmd.benchmark.results.provenance.version_of", lambda name: "99")
    assert sampled() == ["pans-1-steps"]
    assert sampled(base="pans-1-steps") == ["pans-2-steps"]  # although its result has today's versions by now


def test_the_repeated_benchmark_of_a_function_keeps_its_last_samples_without_a_note(tmp_path, capfd) -> None:
    for _ in range(2):
        bench([Counted("student")], tmp_path)
    assert "note:" not in capfd.readouterr().err
    assert len(list(tmp_path.glob("student/earlier/outdated/media/*"))) == len(PROMPTS)


def test_a_second_student_costs_none_of_the_clips_of_a_function_that_is_the_base(tmp_path, written) -> None:
    for student in "first", "second", "second":
        bench([Counted("teacher"), Counted(student)], tmp_path)
    assert written == ["teacher"] * 4 + ["first"] * 4 + ["second"] * 8


@pytest.mark.parametrize("error", [Stopped(), MemoryError(), ValueError("a bug")])
def test_a_function_resumes_after_an_interruption_or_an_error(error, tmp_path, written) -> None:
    model = Counted("mine")
    model.fails_at, model.error = 4, error  # after the warm-up and two samples
    with pytest.raises((Stopped, UserError)):
        bench([model], tmp_path)
    with pytest.raises(UserError, match="--base"):  # a refused command in between changes nothing
        bench([model], tmp_path, base="no such base")
    for expected in 2, 4:
        written.clear()
        bench([model], tmp_path)
        assert len(written) == expected


class Changing(Counted):
    """A function whose clips of the `black` prompts are black, which nothing in its identity shows."""

    black: tuple[str, ...] = ()

    def __call__(self, prompt: str, seed: int) -> np.ndarray:
        return super().__call__(prompt, seed) * (prompt not in self.black)


@pytest.mark.parametrize(("black", "new_samples"), [((), 1), (("b",), 8), (("c",), 8), (("d",), 8)])
def test_a_function_resumes_only_if_it_still_makes_the_same_sample_of_each_prompt(
    black, new_samples, tmp_path, written
) -> None:
    model = Changing("mine")
    model.fails_at = 9  # after the warm-up and all samples but the last
    with pytest.raises(Stopped):
        bench([model], tmp_path, seeds=2)
    written.clear()
    model.black = black
    bench([model], tmp_path, seeds=2)
    assert len(written) == new_samples


def test_resuming_costs_no_more_than_the_checked_samples(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(reuse, "CHECKED_SAMPLES", 2)
    model = Counted("mine")
    model.fails_at = 5
    with pytest.raises(Stopped):
        bench([model], tmp_path)
    model.calls, model.fails_at = 0, 0
    bench([model], tmp_path)
    assert model.calls == 1 + 2 + 1  # the warm-up, the check, and the last sample


def test_later_rounds_check_no_sample_of_their_own_command(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("pdmd.benchmark.samples.rounds.EARLY_ROUNDS", (2,))
    student = Counted("student")
    bench([Counted("teacher"), student], tmp_path, until_decided=True, base="teacher")
    assert student.calls == 1 + len(PROMPTS)


@pytest.mark.parametrize("model", ["pans", Counted("mine")])
def test_a_model_that_is_measured_alone_keeps_its_seeds(model, tmp_path) -> None:
    def samples(**settings: object) -> int:
        steps = {"steps": 1} if model == "pans" else {}
        [result] = pdmd.bench("motion", [model], tmp_path, limit=2, quiet=True, **steps, **settings)
        return len(read_saved(result).items)

    assert [samples(seeds=4), samples(), samples(seeds=1)] == [8, 8, 2]


# A model that dies


@pytest.mark.parametrize(("failure", "code"), [("exits", 2), ("raises", 2), ("killed at import", KILLED)])
@pytest.mark.parametrize("has_result", [True, False])
def test_a_model_that_dies_does_not_pass_on_what_it_made_before(failure, code, has_result, project) -> None:
    if not has_result:
        (project / "out" / FUNCTION / "result.json").unlink()
    bench_code, compare_code = run(Job(compare=()), Checkout(failure=failure), project)
    assert bench_code == code
    assert compare_code != 0
    assert run(Job(compare=()), Checkout(), project) == [0, 0]


def write_pans(*folders: str) -> None:
    for folder in folders:
        for scene in range(8):
            write_video(Path(folder, f"scene{scene}.mp4"), pan(scene), 8)


def test_a_result_does_not_pass_once_its_samples_are_replaced(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_pans("base", "student")
    assert pdmd.compare("base", "student", flow="dis-2", out="out", quiet=True).passed

    frozen = pan(3)[:1].repeat(len(pan(3)), axis=0)
    write_video(Path("base/scene3.mp4"), frozen, 8)  # the base's stored values still describe the base
    assert pdmd.compare("out/base", "out/student", quiet=True).passed
    write_video(Path("student/scene3.mp4"), frozen, 8)
    comparison = pdmd.compare("out/base", "out/student", quiet=True)
    assert comparison.verdict == "undecided"
    assert "its result is older than its samples" in comparison.summary[0]

    shutil.rmtree("student")  # a result may be archived without its samples
    assert pdmd.compare("out/base", "out/student", quiet=True).passed


@pytest.mark.parametrize("other_file", ["prompt.txt", ".DS_Store"])
def test_only_its_frames_change_a_folder_of_frames(tmp_path, monkeypatch, other_file: str) -> None:
    monkeypatch.chdir(tmp_path)
    for side in "base", "student":
        for scene in range(8):
            for number, frame in enumerate(pan(scene)):
                write_png(Path(side, f"scene{scene}", f"frame{number}.png"), frame)
    assert pdmd.compare("base", "student", flow="dis-2", out="out", quiet=True).passed

    Path("student/scene3", other_file).write_text("a pan")
    assert pdmd.compare("out/base", "out/student", quiet=True).passed
    write_png(Path("student/scene3/frame4.png"), pan(3)[0])
    assert pdmd.compare("out/base", "out/student", quiet=True).verdict == "undecided"


@pytest.mark.parametrize("name", ["scene3_00002.mp4", "second job/scene3.mp4", "scene3_new.mov"])
@pytest.mark.parametrize("keeps_old_files", [True, False])
def test_a_result_does_not_pass_once_its_folder_has_new_samples(tmp_path, monkeypatch, name, keeps_old_files) -> None:
    monkeypatch.chdir(tmp_path)
    write_pans("base", "student")
    write_video(Path(name), pan(3)[:1].repeat(len(pan(3)), axis=0), 8)
    assert pdmd.compare("base", "student", flow="dis-2", out="out", quiet=True).passed

    Path("student/notes.txt").write_text("no sample")
    assert pdmd.compare("out/base", "out/student", quiet=True).passed
    Path("student", name).parent.mkdir(exist_ok=True)
    if not keeps_old_files:
        for file in Path("student").glob("*.mp4"):
            file.unlink()
    shutil.move(name, Path("student", name))  # it keeps its date, which is earlier than the result's
    comparison = pdmd.compare("out/base", "out/student", quiet=True)
    assert comparison.verdict == "undecided"
    assert "its result is older than its samples" in comparison.summary[0]


@pytest.mark.parametrize(
    ("frames", "reason"), [(0, "2 of 8 clips cannot be read in the base"), (1, "2 of 8 clips have no value")]
)
def test_clips_that_neither_model_has_finished_rule_out_a_pass(frames, reason, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_pans("base", "student")
    for file in list(Path().glob("*/scene[67].mp4")):
        file.write_bytes(b"")
        if frames:
            write_video(file, pan(int(file.stem[-1]), frames), 8)
    comparison = pdmd.compare("base", "student", flow="dis-2", out="out", quiet=True)
    assert comparison.verdict == "undecided"
    assert reason in comparison.summary[0]


def test_an_exit_in_a_function_is_an_error_in_python_too(tmp_path) -> None:
    with pytest.raises(UserError, match=r"sys\.exit\('why'\)"):
        bench([lambda prompt, seed: sys.exit("why")], tmp_path)


def test_only_the_results_that_a_command_replaces_stay_marked(cli, tmp_path) -> None:
    command = "bench", "--model=pans", "--limit=1", "--report-only", "--out=out"
    assert cli(*command, "--steps=3", "--steps=2") == 0
    assert cli(*command, "--steps=2", "--steps=1", "--base=nobody") == 2
    assert not list(tmp_path.glob("out/*/stale.txt"))
    assert cli(*command, "--steps=1", "--steps=2") == 2  # the loaded models show that the base is the faster one
    assert [mark.parent.name for mark in tmp_path.glob("out/*/stale.txt")] == ["pans-2-steps"]


# A baseline that has lost a part


@pytest.mark.parametrize(
    "lost", ["signatures.npz", "first", "first/result.json", "first/signatures.npz", "rows", "content of first"]
)
def test_a_baseline_that_lacks_a_part_passes_nothing_until_the_user_begins_anew(lost, project) -> None:
    assert run(Job(compare=ACCEPT), Checkout(speed=0.95), project) == [0, 0]
    path = project / "baseline" / lost
    if lost == "rows":
        items = path.with_name("items.csv")
        items.write_text("".join(items.read_text().splitlines(keepends=True)[:-2]))
    elif lost == "content of first":
        assert run(Job(), Checkout(speed=0.98), project) == [0]
        for file in path.with_name("first").iterdir():
            shutil.copy(project / "out" / "mine-make" / file.name, file)
    elif path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink()
    sound = Checkout(speed=0.97)
    assert run(Job(), sound, project) == [1]
    assert run(Job(compare=(*ACCEPT, "--allow-undecided")), sound, project) == [0, 1]
    assert run(Job(compare=(*ACCEPT, "--report-only")), sound, project) == [0, 0]
    assert run(Job(), replace(sound, speed=0.96), project) == [0]


def test_an_older_baseline_is_known_to_keep_a_first_one_from_its_history(project) -> None:
    def keeps_first_without_its_seal() -> bool:
        file = project / "baseline/result.json"
        content = json.loads(file.read_text())
        del content["provenance"]["seal"]
        file.write_text(json.dumps(content))
        return FIRST_RESULT in seal_of(read_saved(file)).files

    assert not keeps_first_without_its_seal()
    assert run(Job(compare=ACCEPT), Checkout(speed=0.95), project) == [0, 0]
    assert keeps_first_without_its_seal()
    assert run(Job(compare=(*ACCEPT, "--report-only")), Checkout(speed=0.3), project) == [0, 0]
    assert not keeps_first_without_its_seal()


# Two meanings


@pytest.mark.parametrize("option", ["--gates", "--prompts", "--base", "--suite"])
def test_two_values_for_one_option_are_refused(option, refused) -> None:
    assert f"{option} a and {option} b" in refused("bench", "--model=pans", option, "a", f"{option}=b")


def test_a_guessed_base_with_fewer_steps_is_refused_before_the_first_sample(cli, capfd, tmp_path) -> None:
    sweep = "bench", "--model=pans", "--steps=1", "--steps=2", "--limit=1", "--report-only"
    for options in (), ("--until-decided",):
        assert cli(*sweep, *options) == 2
        assert "add --base pans-2-steps" in capfd.readouterr().err
    assert not list(tmp_path.rglob("*.mp4"))
    assert cli(*sweep, "--base=pans-1-steps") == 0


def test_a_guessed_base_that_turns_out_faster_gives_no_verdict(tmp_path) -> None:
    def slow(prompt: str, seed: int) -> np.ndarray:
        time.sleep(0.2)
        return pan(seed)

    with pytest.raises(UserError, match="add --base slow"):
        bench([Counted("fast"), slow], tmp_path)
    assert not (tmp_path / "report.md").exists()


def test_a_folder_that_is_named_first_is_the_base_of_a_pipeline(cli, tmp_path) -> None:
    assert cli("bench", "--model=pans", "--steps=1", "--limit=2", "--out=first") == 0
    (tmp_path / "clips").mkdir()
    for file in tmp_path.glob("first/pans/media/*.mp4"):
        shutil.copy(file, tmp_path / "clips")
    words = "--media=clips", "--domain=pans", "--model=pans", "--limit=2", "--report-only", "--out=out"
    assert cli("bench", *words) == 0
    assert (tmp_path / "out/report.md").exists()


# Inputs


@pytest.mark.parametrize(("line", "code"), [("# a comment\n\nscene {}", 0), ("Scene, {}", 2)])
def test_a_file_of_prompts_counts_by_its_prompts(line, code, project, released, cli, capfd) -> None:
    edited = Checkout(prompt_line=line)
    assert run(Job(), edited, project) == [code]
    assert run(Job(compare=()), edited, project) == [0, code]
    assert capfd.readouterr().err.count("the first prompt differs") == (2 if code else 0)
    assert cli("bench", f"--media={released}/out/{FUNCTION}", f"--prompts={project}/prompts.txt") == code


@pytest.mark.parametrize("name", ["table.csv", "pans-1-steps/prompts.csv"])
def test_prompts_in_the_place_of_an_output_are_not_moved(name, cli, tmp_path) -> None:
    prompts = tmp_path / "eval" / name
    prompts.parent.mkdir(parents=True)
    prompts.write_text("prompt\na pan over hills on a clear spring night\n")
    assert cli("bench", "--model=pans", "--steps=2", "--steps=1", f"--prompts={prompts}", "--out=eval") == 2
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == [prompts]


def test_a_prompt_may_be_longer_than_the_csv_modules_limit(tmp_path) -> None:
    prompt = "a fox runs on " * 10_000 + "and on"
    [result] = pdmd.bench("motion", [Counted("mine")], tmp_path, prompts=[prompt], quiet=True)
    assert read_saved(result).items[0]["prompt"] == prompt


def test_a_models_name_is_no_markup_in_the_head_of_a_table(cli, tmp_path) -> None:
    name = "fp8|<img src=x>"
    folders = clips(tmp_path / "base", 4, NAMES), clips(tmp_path / name, 0, NAMES)
    assert cli("compare", *folders, "--markdown=comment.md") == 1
    tables = [line for line in (tmp_path / "comment.md").read_text().splitlines() if line.startswith("|")]
    assert any(escape(name) in line for line in tables)
    assert not any(name in line for line in tables)
