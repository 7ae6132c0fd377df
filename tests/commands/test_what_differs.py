"""A command that differs from an earlier one says in what, with both values, and how to get the earlier back."""

import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from pdmd.commands.training.dropped_settings import warn_of_dropped_settings
from pdmd.commands.training.request import Job
from pdmd.commands.training.resume_notes import announce_changes, announce_single_process
from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.io.checksums import SUMS
from pdmd.io.records import differences
from pdmd.run import Run
from pdmd.teachers.sources.find import find_planned
from pdmd.train.memory.sizes import Size
from pdmd.train.saved_state.retention import kept_in_words

WAN = "wan2.1-1.3b"


def test_differences_have_both_values_and_ignore_what_json_changes():
    old = {"grid": [1, 0.5], "call": {"eta": 0.5, "a": 1}, "sha256": "a" * 64, "shift": None}
    new = {"grid": (1, 0.5), "call": {"eta": 1.0, "a": 1}, "sha256": "b" * 64, "steps": 4}
    assert list(map(str, differences(old, new))) == [
        "call.eta was 0.5 and is now 1",
        "sha256 was aaaaaaaa and is now bbbbbbbb",
        "steps was unset and is now 4",
    ]
    assert differences(old, new, ["grid", "shift"]) == []


@pytest.fixture
def started_from(tmp_path, monkeypatch, capfd):
    """Return a function that makes the run `old`, and gives the warning of a new run and the settings to paste."""
    monkeypatch.chdir(tmp_path)
    Path("my prompts.txt").write_text("a red circle\n")

    def warning(old, new=(), start="old"):
        if old:
            Run.create(Path("old"), old).close()
            Path("old/checkpoints/step-000050").mkdir(parents=True)
        job = Job(None, WAN, None, [f"start_from={start}", *new], None, resume=False)
        try:
            warn_of_dropped_settings(job, job.choose(find_planned))
            printed = capfd.readouterr().err
        except UserError as error:
            printed = f"pdmd: {error}"
        options = printed.partition("to keep them, add")[2].partition(", or else")[0]
        return printed, shlex.split(options)[1::2]

    return warning


@pytest.mark.parametrize("start", ["old", "old/checkpoints/step-000050"])
def test_the_options_to_paste_bring_back_what_start_from_drops(started_from, start):
    chosen = "prompts=my prompts.txt", "frames=9", "lr=3e-4", "sizes=['64x64']", "negative_prompt='it is \"5\"'"
    old = make_config("sgts", WAN, None, [*chosen, "student=full", "checkpointing=false"])
    printed, settings = started_from(old, start=start)
    assert printed.startswith("pdmd: ")
    assert "frames was 9 and is now unset" in printed
    assert "width" not in printed  # pdmd has set it, because of `lr`
    assert make_config(None, WAN, None, settings) == old
    assert started_from(None, settings, start) == ("", [])


def test_a_rate_that_was_changed_on_resuming_is_pasted_with_its_scaling(started_from):
    old = replace(make_config(None, WAN), lr=5e-5)
    assert make_config(None, WAN, None, started_from(old)[1]) == old


def test_start_from_takes_other_prompts_that_are_stated(started_from):
    assert started_from(make_config(None, WAN, None, ["prompts=my prompts.txt"]), ["prompts=None"]) == ("", [])


def test_start_from_is_silent_on_defaults_new_choices_and_what_the_method_lacks(started_from):
    old = make_config(None, WAN, None, ["fake_rank=8", "interval=disjoint", "batch=4", "generator_steps=20"])
    assert started_from(replace(old, attention="cudnn"), ["method=trajectory", "batch=16"]) == ("", [])


def change_notes(folder, old, new, size):
    lines = []
    announce_changes(folder, old, new, size, lines.append)
    return lines


@pytest.mark.parametrize("rates", [["lr=5e-5"], ["lr=1e-4"], ["fake_lr=5e-5"], ["lr=3e-4", "fake_lr=1e-4"]])
def test_a_rate_means_the_same_in_a_new_and_in_a_resumed_run(tmp_path, rates):
    """The default of 1e-4 is scaled by the model's width, and a rate of the user's is not."""
    old = make_config(None, WAN)
    Run.create(tmp_path / "run", old).close()
    changes = Job(None, None, None, rates, tmp_path / "run", resume=True).changes()
    assert replace(old, **changes) == make_config(None, WAN, None, rates)


def test_a_new_rate_is_shown_beside_the_rate_that_the_run_had():
    old, size = make_config(None, WAN), Size(1, 1, 1, {}, adapter_width=1280)
    new = make_config(None, WAN, None, ["fake_lr=4e-4"])
    assert change_notes(Path("run"), old, new, size) == ["fake_lr was 0.0002 and is now 0.0004"]
    assert change_notes(Path("run"), old, old, size) == []


def test_the_kept_checkpoints_are_named_with_the_end_of_a_phase():
    config = make_config(None, WAN, None, ["generator_steps=6", "keep=3"])
    assert kept_in_words(config, [3, 4, 6]).endswith(": 3 (end of phase 1), 4, 6 (keep=3)")
    assert ": 1, ..., 97, 98, 99 " in kept_in_words(config, range(1, 100))


@pytest.mark.integration
def test_the_optimiser_of_a_resumed_run_gets_the_users_rate(cli, wan_folder, capfd):
    settings = "batch=1 accumulate=1 prompt_count=2 probe_every=0 ema=0 dtype=float32 generator_steps=1 frames=1"
    options = [f"--set={setting}" for setting in settings.split()]
    assert cli("train", f"--teacher={wan_folder}", "--method=trajectory", "--out=run", *options) == 0
    capfd.readouterr()
    for dry_run in ["--dry-run"], []:
        assert cli("train", "--resume", "--out=run", "--set=generator_steps=2", "--set=lr=3e-4", *dry_run) == 0
        printed = "".join(capfd.readouterr())
        assert "kept as run/student-000001" in printed
        assert "and is now 0.0003" in printed
    assert "kept checkpoints: 1, 2 " in printed
    assert "learning rates: student 0.0003\n" in printed


def test_added_updates_are_said_to_reach_only_the_last_phase():
    old = replace(make_config(None, WAN), early_steps=180)
    (note,) = change_notes(Path("run"), old, replace(old, generator_steps=400), None)
    assert all(words in note for words in ("40 added updates", "last phase", "220"))
    assert "the added update goes" in change_notes(Path("run"), old, replace(old, generator_steps=361), None)[0]
    old = make_config("trajectory", WAN)
    assert change_notes(Path("run"), old, replace(old, generator_steps=400), None) == []


@pytest.mark.parametrize(("earlier", "now", "warns"), [(4, 1, True), (4, 2, False), (1, 1, False)])
def test_a_forgotten_processes_option_is_named(tmp_path, capfd, earlier, now, warns):
    checkpoint = tmp_path / "checkpoints/step-000050"
    checkpoint.mkdir(parents=True)
    (checkpoint / SUMS).touch()
    for rank in range(earlier):
        (checkpoint / f"shard-{rank + 1:05}-model-00001-of-00001.safetensors").touch()
    announce_single_process(tmp_path, now)
    assert (f"--processes {earlier}" in capfd.readouterr().err) == warns


@pytest.mark.integration
def test_samples_keep_their_batch_size_unless_the_user_gives_another(cli, capfd):
    """The default batch size depends on the other models, and on the GPU."""

    def files_after(*options):
        assert cli("bench", "--suite=diversity", "--model=pans", "--limit=1", "--seeds=2", "--out=out", *options) == 0
        return {file.name: file.stat().st_mtime_ns for file in Path("out/pans/media").iterdir()}

    files = files_after("--batch-size=2")
    assert files_after() == files
    assert "other samples" not in capfd.readouterr().err
    assert files_after("--batch-size=1") != files
    printed = capfd.readouterr().err
    assert all(words in printed for words in ("batch_size was 2 and is now 1;", "give --batch-size 2"))
    assert files_after("--batch-size=2") == files


@pytest.mark.integration
def test_a_report_that_loses_rows_names_a_command_that_shows_them(cli, capfd):
    def advice_after(*steps, limit=2):
        options = ["--report-only", *(f"--steps={count}" for count in steps)]
        assert cli("bench", "--suite=diversity", "--model=pans", f"--limit={limit}", "--seeds=2", *options) == 0
        notes = [line for line in capfd.readouterr().err.splitlines() if "leaves out" in line]
        return shlex.split(notes[0].partition("run: pdmd")[2]) if notes else []

    assert advice_after(2, 1) == advice_after(3, 2, 1) == []
    for steps, limit, rows in ((3, 2), 2, 3), ((3, 1), 1, 1):  # results on other prompts get their own report
        command = advice_after(*steps, limit=limit)
        assert len(command[1:]) == rows
        assert cli(*command) == 0
