"""pdmd.distill on a user's own module: the same run as that of `pdmd train`, with mistakes named before it starts."""

import copy
import json
import re
import shlex
import signal
import subprocess
import threading
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from safetensors.torch import load_file
from torch import nn

import pdmd
from pdmd.commands.training import same_inputs
from pdmd.commands.training.request import Job
from pdmd.errors import Interrupted, UserError
from pdmd.flow import euler
from pdmd.media import LOSSLESS
from pdmd.run import Run
from pdmd.sample import Student, load_model, noise
from pdmd.teachers.load import load_teacher
from pdmd.teachers.sources.find import of_module
from tests.support import own_modules
from tests.support.own_modules import CLASSES, SHAPE, Net, images, labels_of, seeded
from tests.support.simulation.card import card

SHORT = {"generator_steps": 6, "batch": 4, "fits": 1, "ema": 0.5, "checkpoint_every": 2, "keep": 9, "probe_every": 4}
SETS = [f"--set={key}={value}" for key, value in SHORT.items()]
FILE = own_modules.__file__


def distill(teacher, out: Path, method: str = "phased", **settings) -> Student:
    return pdmd.distill(teacher, method, out=out, quiet=True, **SHORT | settings)


def weights(student: Student) -> torch.Tensor:
    return torch.cat([p.flatten() for net in student.experts for p in net.parameters()])


@pytest.fixture(scope="module")
def run(tmp_path_factory) -> Path:
    """A finished run of `images()`. Tests must not change it."""
    folder = tmp_path_factory.mktemp("module") / "run"
    distill(images(), folder)
    return folder


@pytest.fixture(scope="module")
def whole(run) -> torch.Tensor:
    return weights(pdmd.load_student(run, images()))


def test_the_command_trains_the_same_weights(cli, whole, capsys):
    assert cli("train", "--method", "phased", "--teacher", f"{FILE}:images", *SETS) == 0
    assert "pdmd.load_student('runs/own_modules-images-phased', teacher)" in capsys.readouterr().out
    assert torch.equal(weights(pdmd.load_student("runs/own_modules-images-phased", images())), whole)


@pytest.mark.integration
def test_a_named_teacher_gets_the_commands_weights_and_keeps_the_threads(cli, tmp_path, monkeypatch):
    threads = [3]
    monkeypatch.setattr(torch, "get_num_threads", lambda: threads[-1])
    monkeypatch.setattr(torch, "set_num_threads", threads.append)
    student = distill("mixture", tmp_path / "python", pool=8)
    assert threads == [3, 1, 3]
    assert cli("train", "--method", "phased", "--teacher", "mixture", "--out", "command", *SETS, "--set=pool=8") == 0
    assert torch.equal(weights(pdmd.load_student("command")), weights(student))
    with pytest.raises(UserError, match="is a run of mixture"):
        distill(images(), tmp_path / "python", pool=8)


def test_an_interrupted_run_resumes_to_the_same_weights(tmp_path, whole, capsys):
    def stop_at_3(metrics: dict, step: int) -> None:
        if step == 3:
            signal.raise_signal(signal.SIGINT)

    teacher = images()
    with pytest.raises(Interrupted, match="3"):
        distill(teacher, tmp_path, on_step=stop_at_3)
    printed = capsys.readouterr().err.rpartition("resume with: ")[2]
    assert torch.equal(weights(eval(printed, {"pdmd": pdmd, "teacher": teacher})), whole)


def test_a_finished_run_is_returned_or_extended(tmp_path):
    steps = []

    def note(metrics: dict, step: int) -> None:
        steps.append((step, metrics["stage"]))

    first = distill(images(), tmp_path, on_step=note)
    assert torch.equal(weights(distill(images(), tmp_path, on_step=note)), weights(first))
    assert not torch.equal(weights(distill(images(), tmp_path, on_step=note, generator_steps=7)), weights(first))
    assert steps == [(1, 0), (2, 0), (3, 0), (4, 1), (5, 1), (6, 1), (7, 1)]


@pytest.mark.parametrize(
    ("changed", "what"),
    [
        (images(seeded(seed=1)), "teacher .sha256 was"),
        (images(guidance=3.0), "teacher .guidance was"),
        (images(shift=3.0), "teacher .shift was"),
        (images(prompts=CLASSES[:2]), "prompts"),
    ],
)
def test_a_finished_run_is_not_returned_for_another_teacher(run, changed, what):
    """In a notebook, people change the teacher and run the cell again."""
    with pytest.raises(UserError, match=f"not started with the same {what}"):
        distill(changed, run)


@pytest.mark.integration
@pytest.mark.parametrize(
    "settings", [{}, {"warm_start": 2}, {"method": "sgts", "accumulate": 2}, {"method": "path", "fits": None}]
)
def test_the_module_is_unchanged_and_frozen_parameters_stay_frozen(tmp_path, settings):
    net = seeded().train()
    before, random_state = copy.deepcopy(net.state_dict()), torch.get_rng_state()
    with torch.no_grad():  # as in many notebooks
        student = distill(images(net), tmp_path, **settings)
    assert all(torch.equal(x, before[name]) for name, x in net.state_dict().items())
    assert net.training
    assert [name for name, p in net.named_parameters() if not p.requires_grad] == ["label.weight"]
    assert all(p.grad is None for p in net.parameters())
    assert torch.equal(torch.get_rng_state(), random_state)
    for expert in student.experts:
        assert torch.equal(expert.label.weight, net.label.weight)
        assert not torch.equal(expert.stages[0][0].weight, net.stages[0][0].weight)


def test_the_students_files_sample_without_pdmd(run):
    """As the manual of version 0.5.0 says."""
    student, record = pdmd.load_student(run, images()), json.loads((run / "student/student.json").read_text())
    x = noise(student.teacher, [0, 1], 1)
    for t, s, k in zip(record["grid"], record["grid"][1:], record["experts"], strict=False):
        net = Net().eval()
        net.load_state_dict(load_file(run / f"student/expert_{k}.safetensors"))
        x = euler(x, net(x, torch.full((2,), t), labels_of(["a", "c"])), t, s)
    assert torch.equal(x, student.latents(["a", "c"], [0, 1]))


@pytest.mark.integration
def test_a_checkpoint_is_a_student_and_a_start(run, whole, tmp_path):
    assert torch.equal(weights(pdmd.load_student(run / "checkpoints/step-000006", images())), whole)
    for name, start in {"run": run, "checkpoint": run / "checkpoints/step-000006"}.items():
        torch.testing.assert_close(weights(distill(images(), tmp_path / name, start_from=start, lr=1e-12)), whole)
    assert (run / "student/student.json").is_file()


@pytest.mark.integration
def test_a_folder_alone_runs_no_code(cli, tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("mine.py").write_text("from tests.support.own_modules import images\nopen('ran', 'w').close()\n")
    assert cli("train", "--method", "phased", "--teacher", "mine.py:images", "--out", "run", *SETS) == 0
    Path("ran").unlink()
    Path("recipe.toml").write_text('teacher = "mine.py:images"')
    Path("based").mkdir()
    Path("based/pdmd.json").write_text('{"base": "../run/student"}')
    for words in (
        "sample run --prompt a",
        "sample run/checkpoints/step-000002 --prompt a",
        "sample based --prompt a",
        "bench --model run --with-teacher",
        "train --teacher run",
        "train --teacher mixture --set start_from=run",
    ):
        assert cli(*words.split()) == 2
        assert "pdmd.load_student(" in capsys.readouterr().err, words
    assert cli("export", "run", "exported") == 2
    assert "pdmd.load_student" in capsys.readouterr().err
    for words in "train --recipe recipe.toml", "train --resume --out run --dry-run":
        assert cli(*words.split()) == 2
        assert "runs only if you name it yourself" in capsys.readouterr().err
    longer = "--set", "generator_steps=7"
    assert cli("train", "--resume", "--out", "run", *longer) == 2
    assert not Path("ran").exists()
    _, *printed = shlex.split(capsys.readouterr().err.rpartition("again: ")[2])
    assert cli(*printed, *longer) == 0
    assert Path("run/student-000006").is_dir()


def test_a_built_in_module_records_its_domain_and_resumes_by_name(tmp_path, monkeypatch):
    """Its code is pdmd's own, so nobody has to name it again."""
    source = replace(of_module(images()), settings={"domain": "sprites"})
    assert load_teacher(source).identity()["domain"] == load_teacher(source).domain == "sprites"
    assert load_teacher(source).differences() == []
    assert "domain" not in load_teacher(of_module(images())).identity()
    monkeypatch.setattr(same_inputs, "find_teacher", lambda *_, **__: source)
    distill(images(), tmp_path)
    with closing(Run.reopen(tmp_path)) as run:
        run.begun_with["teacher"]["domain"] = "sprites"
        assert same_inputs.teacher_of_run(Job(None, None, None, {}, tmp_path, True), run, run.config).module


def test_a_student_needs_its_own_teacher(run):
    with pytest.raises(UserError, match=r"pdmd\.load_student\(.*, teacher\)"):
        pdmd.load_student(run)
    with pytest.raises(UserError, match="student of other weights"):
        pdmd.load_student(run, images(seeded(seed=1)))
    with pytest.raises(UserError, match="is not a student"):
        pdmd.load_student("mixture")


def returning(change) -> nn.Module:
    """A module whose result is change(v, x, t)."""

    class Changed(Net):
        def forward(self, x, t, labels):
            return change(super().forward(x, t, labels), x, t)

    return seeded(Changed)


MISTAKES = {
    r"returned the shape \(2, 16\), not a velocity in the shape of x": lambda: images(
        returning(lambda v, x, t: v.flatten(1))
    ),
    "returned a tuple": lambda: images(returning(lambda v, x, t: (v,))),
    "not finite .* at t = 1; if it divides by 1 - t": lambda: images(
        returning(lambda v, x, t: v / (1 - t.view(-1, 1, 1, 1)))
    ),
    "changes x in place": lambda: images(returning(lambda v, x, t: x.add_(v))),
    r"net\(x, t, cond\) fails for x \(2, 1, 4, 4\).*size": lambda: images(seeded(size=9)),
    "has nothing to train": lambda: images(seeded().requires_grad_(False)),
    "remove any torch.no_grad": lambda: images(returning(lambda v, x, t: v.detach())),
    "fails for CFG's negative prompt ''": lambda: images(condition=lambda ps: torch.tensor([ord(p) for p in ps])),
    "condition returned a int": lambda: images(condition=lambda prompts: [0] * len(prompts)),
    r"condition returned the shape \(1,\), not tensors with a row for each of 2": lambda: images(
        condition=lambda prompts: torch.tensor([0])
    ),
    r"to_pixels: got the shape \(2, 16\)": lambda: images(to_pixels=lambda x: x.flatten(1)),
    "to_pixels: .*from 0 to 1": lambda: images(to_pixels=lambda x: x),
    "either way round; set frames": lambda: images(to_pixels=lambda x: x[:, None].expand(-1, 3, 3, 4, 4) * 0),
    "not finite .* check its weights": lambda: images(returning(lambda v, x, t: v * torch.nan)),
    'give predicts="epsilon"': lambda: images(returning(lambda v, x, t: torch.cat([v, v], 1))),
    "needs the betas": lambda: images(predicts="epsilon"),
    "betas need predicts": lambda: images(betas=[0.1, 0.2]),
    "did you mean 'epsilon'": lambda: images(predicts="eps_ilon", betas=[0.1, 0.2]),
    "not the alphas": lambda: images(predicts="epsilon", betas=1 - torch.linspace(1e-4, 0.02, 1000)),
    "prompts need a condition": lambda: images(condition=None),
    "prompts must be a list of strings": lambda: images(prompts=[0, 1]),
    "has no condition and takes no guidance": lambda: pdmd.FlowModel(seeded(), SHAPE, guidance=2.0),
    "net is a function": lambda: pdmd.FlowModel(lambda x, t: x, SHAPE),
    "the teacher is a Net": seeded,
}


@pytest.mark.parametrize("message", MISTAKES)
def test_a_mistake_is_named_before_the_run_begins(message, tmp_path):
    with pytest.raises(UserError, match=message):
        distill(MISTAKES[message](), tmp_path / "run")
    assert not (tmp_path / "run").exists()


@pytest.mark.parametrize(
    "settings",
    [
        *({"student": "lora"}, {"fake": "lora"}, {"student_rank": 4}, {"checkpointing": True}, {"compile": True}),
        *(
            {"image_every": 2},
            {"sizes": ("8x8",)},
            {"frames": 5},
            {"prompt_count": 2},
            {"guidance_2": 2, "guidance": 3},
        ),
        *({"learning_rate": 1e-4}, {"batch": "many"}, {"points": 2}),
    ],
    ids=str,
)
def test_a_setting_that_cannot_apply_is_named(settings, tmp_path):
    with pytest.raises(UserError, match=next(iter(settings))):
        distill(images(), tmp_path / "run", **settings)
    assert not (tmp_path / "run").exists()


def test_settings_may_be_paths_tuples_and_numpy_numbers(tmp_path):
    (tmp_path / "prompts.txt").write_text("a\nb\n")
    settings = {"prompts": tmp_path / "prompts.txt", "phase_steps": (2,), "lr": np.float32(0.5), "guidance": 3}
    student = distill(images(), tmp_path / "run", **settings)
    assert json.loads((tmp_path / "run/config.json").read_text())["config"]["lr"] == 0.5
    assert student.distilled_from["guidance"] == 3


class TakesDict(Net):
    def forward(self, x, t, cond):
        return super().forward(x, t, cond["labels"]) * cond["scale"].view(-1, 1, 1, 1)


def as_dict(prompts: list[str]) -> dict:
    return {"labels": labels_of(prompts), "scale": torch.ones(len(prompts))}


@pytest.mark.integration
@pytest.mark.parametrize(
    "teacher",
    [
        lambda: images(seeded(TakesDict), condition=as_dict),
        lambda: images(seeded().double()),
        lambda: images(torch.compile(seeded(), backend="eager")),
    ],
    ids=["conditions in a dict", "float64", "compiled"],
)
def test_another_form_of_the_same_module_gives_the_same_student(teacher, tmp_path, whole):
    assert torch.equal(weights(distill(teacher(), tmp_path)), whole)


class CastsItsInput(Net):
    def forward(self, x, t, embedding):
        return self.stages[0][0](x.flatten(1).bfloat16() + embedding).view_as(x)


def test_a_bfloat16_module_trains_loads_and_samples_in_that_precision(tmp_path):
    net = seeded(CastsItsInput).bfloat16()
    teacher = images(net, condition=lambda prompts: net.label(labels_of(prompts)))
    student = distill(teacher, tmp_path)
    assert weights(student).dtype == torch.float32
    for model in student, load_model(teacher):
        assert model.identity["dtype"] == "bfloat16"
        assert model.generate(["a"], [0]).std() > 0


@pytest.mark.parametrize(("prompts", "seeds"), [(CLASSES, [0]), (["a"], 0), ("abc", [0, 1, 2])])
def test_generate_wants_a_seed_for_each_prompt(prompts, seeds):
    with pytest.raises(UserError, match="a seed for each"):
        load_model(images()).generate(prompts, seeds)


def test_steps_that_were_meant_as_updates_are_refused(tmp_path):
    with pytest.raises(UserError, match="for that many updates, set generator_steps"):
        distill(images(), tmp_path, steps=6, generator_steps=2)


def test_a_module_without_conditions_trains_in_a_thread(tmp_path):
    teacher, students = pdmd.FlowModel(seeded(), SHAPE, steps=4, check_convention=False), []
    thread = threading.Thread(target=lambda: students.append(distill(teacher, tmp_path)))
    thread.start()
    thread.join()
    assert students[0].generate(["", ""], [0, 1]).shape == (2, 1, 4, 4, 3)


@pytest.mark.integration
def test_a_module_on_a_card_trains_there(tmp_path):
    with card(10**8):
        teacher = images(seeded().cuda(), to_pixels=lambda x: x * torch.full((1, 4, 4), 0.5, device="cuda") + 0.5)
        student = distill(teacher, tmp_path, dtype="bfloat16")
        assert next(student.experts[0].parameters()).device.type == "cuda"
        assert student.generate(["a"], [0]).shape == (1, 1, 4, 4, 3)


class Unbounded(Net):
    def forward(self, x, t, labels):
        return x * self.stages[0][0].weight.pow(2).mean().exp()


def test_a_diverged_run_goes_on_with_the_printed_call(tmp_path):
    teacher = images(seeded(Unbounded))
    with pytest.raises(UserError, match="not finite at step") as error:
        distill(teacher, tmp_path, lr=1e9, fake_lr=1e9)
    call = re.search(r"pdmd\.distill\(.*\)", str(error.value))[0]
    assert eval(call, {"pdmd": pdmd, "teacher": teacher}).network_calls == 4


@pytest.mark.integration
def test_bench_measures_clips_of_a_teacher_and_its_student(tmp_path):
    teacher = own_modules.clips()
    student = distill(teacher, tmp_path / "student")
    base, result = pdmd.bench("motion", [teacher, student], tmp_path / "bench", prompts=CLASSES, codec=LOSSLESS)
    table = pdmd.results(result)
    assert list(table.prompt) == CLASSES
    in_memory = pdmd.optical_flow_dis(student.generate(CLASSES[:1], [0])[0])
    assert table.optical_flow_dis[0] == pytest.approx(in_memory, rel=1e-3)
    assert pdmd.compare(base, result).verdict == "undecided"
    assert (tmp_path / "bench/report.html").is_file()
    (diversity,) = pdmd.bench("diversity", [teacher], tmp_path / "diversity", prompts=CLASSES[:1])
    assert json.loads(diversity.read_text())["generation"]["media"]["frames"] is None  # clips, as with clips=True


def test_samples_are_not_reused_after_the_users_code_has_changed(run):
    def inverted(x):
        return 0.5 - x / 2

    assert load_model(images()).identity == load_model(images()).identity
    assert load_model(images()).identity != load_model(images(to_pixels=inverted)).identity
    assert pdmd.load_student(run, images()).identity != pdmd.load_student(run, images(to_pixels=inverted)).identity


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"models": images()}, "takes a list of models"),
        ({"models": [seeded()]}, "wrap a module in pdmd.FlowModel"),
        ({"limt": 2}, "did you mean 'limit'"),
        ({"prompts": [1, 2]}, "a list of strings"),
        ({"prompts": None}, "its condition fails for prompts such as .*prompts=teacher.prompts"),
    ],
)
def test_bench_names_bad_input(arguments, message, tmp_path):
    arguments = {"models": [own_modules.clips()], "prompts": CLASSES} | arguments
    with pytest.raises(UserError, match=message):
        pdmd.bench("motion", out=tmp_path, quiet=True, **arguments)


@pytest.mark.long
def test_two_processes_train_a_module_as_one_does(tmp_path, whole, warm_python):
    def train(function: str) -> subprocess.CompletedProcess:
        words = "train", "--method=phased", f"--teacher={FILE}:{function}", "--processes=2", f"--out={function}", *SETS
        return subprocess.run([warm_python, "-m", "pdmd", *words], cwd=tmp_path, capture_output=True, text=True)

    done = train("images")
    assert done.returncode == 0, done.stderr
    torch.testing.assert_close(weights(pdmd.load_student(tmp_path / "images", images())), whole, rtol=0, atol=2e-5)
    for function, reason in {
        "unseeded": "gives each process other weights",
        "with_scalar": "scalar parameters",
    }.items():
        refused = train(function)
        assert refused.returncode == 2
        assert reason in refused.stderr
        assert "Traceback" not in refused.stderr
