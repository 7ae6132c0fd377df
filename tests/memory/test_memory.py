"""What a run needs, computed before it starts: memory, time and money; and pdmd's advice about it."""

import dataclasses
import re
from pathlib import Path

import diffusers
import huggingface_hub
import pytest

from pdmd.commands import train
from pdmd.config import ON_RESUME, make_config
from pdmd.errors import UserError
from pdmd.io.network import hub
from pdmd.io.prompt_files.prompt_file import read_rows
from pdmd.sample import load_model
from pdmd.teachers import EMBEDDED, Lora
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.sources.find import find_model, find_planned
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.train.memory import advice, estimate, gpu_dry_run, machine, sampling, sizes
from pdmd.train.memory.machine import GPU, read_gpus
from tests.support import tiny_pipelines


def test_a_student_as_a_teacher_is_counted_by_its_own_experts_or_by_its_base(wan_folder, tmp_path):
    teacher = load_teacher(str(wan_folder))
    size, grid, steps = sizes.find_size(str(wan_folder)), (1.0, 0.9, 0.75, 0.5, 0.0), (0, 1, 2, 3)
    for name in ("whole", "lora"):
        loras = [Lora(f"expert_{i}", 2, 2, i) if name == "lora" else None for i in steps]
        (tmp_path / name).mkdir()
        save_student(teacher, [teacher.network(0.5, lora) for lora in loras], grid, steps, tmp_path / name)
    whole = sizes.find_size(str(tmp_path / "whole"))
    assert (whole.parameters, len(whole.bounds)) == (size.parameters, 3)
    assert sizes.find_size(str(tmp_path / "lora")) == size


def test_only_names_of_hub_models_leave_the_machine(monkeypatch, refused):
    monkeypatch.setattr(hub, "look_up", lambda name: pytest.fail(f"the hub was asked for {name}"))
    assert [name for name in EMBEDDED if not sizes.read_size(find_model(name), pytest.fail)] == ["mixture"]
    assert "needs no GPU" in refused("train", "--set", "teacher=mixture", "--dry-run")


def test_a_transformer_whose_blocks_diffusers_does_not_name_has_a_size(wan_folder, monkeypatch):
    size = sizes.find_size(str(wan_folder))
    monkeypatch.setattr(diffusers.WanTransformer3DModel, "_repeated_blocks", [])
    assert sizes.find_size(str(wan_folder)) == size


@pytest.mark.parametrize(
    ("method", "setting", "passes"),
    [
        ("dmd", "pool=8", 5),
        ("sgts", "pool=8", 6.5),
        ("phased", "pool_refresh=0", 5.5),
        ("phased", "pool=8", 6.5),
        ("phased", "pool=0", 6.5),
        ("tdm", "pool=8", 6.5),
    ],
)
def test_steps_without_gradient_are_counted_on_average(method, setting, passes):
    """An update of an adapter has the guided teacher, the critic and a backward pass beside its rollout. `sgts` stops
    after 1 to 4 steps. Without a pool, and always in `tdm`, the steps before a phase are taken anew. A pool gets a
    batch for each update of the student."""
    size = dataclasses.replace(sizes.find_size("wan2.1-1.3b"), attention_flops=0)  # its backward pass takes more
    config = make_config(method, "wan2.1-1.3b", None, ["fits=0", "checkpointing=false", setting])
    forward = size.linear_flops * config.batch
    assert estimate.step_flops(size, config) == pytest.approx(passes * forward)


V1 = {"limit_in_bytes": "70", "usage_in_bytes": "80", "stat": ""}
GROUPS = {
    "0::/job/step": ({"job/memory.max": "900", "job/memory.current": "500", "job/memory.stat": "inactive_file 9"}, 409),
    "0::/": ({"memory.max": "max", "memory.current": "500", "memory.stat": ""}, 4096_000),
    "9:cpu,memory:/a": ({f"memory/a/memory.{name}": content for name, content in V1.items()}, 0),
}


@pytest.mark.parametrize("own", GROUPS)
def test_the_limit_of_a_container_or_a_job_counts(tmp_path, monkeypatch, own):
    files, left = GROUPS[own]
    for name, content in {"meminfo": "MemAvailable: 4000 kB", "own": own, **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    for name, path in {"SYSTEM": "meminfo", "OWN_GROUPS": "own", "GROUPS": ""}.items():
        monkeypatch.setattr(machine, name, tmp_path / path)
    assert machine.available() == left


def have(monkeypatch, **free: float) -> None:
    """Pretend that each device has this many free bytes."""
    monkeypatch.setattr(machine, "free", free.__getitem__)


def test_too_little_memory_is_one_line_before_loading(wan_folder, monkeypatch, refused):
    size = sizes.find_size(str(wan_folder))
    assert size.parameters == sum(p.numel() for p in tiny_pipelines.wan_transformer().parameters())
    monkeypatch.setattr("pdmd.train.task.load_for_training", lambda *_: pytest.fail("loaded"))
    monkeypatch.setattr(machine, "free", lambda device: 1.0)
    assert re.search(r"needs about .* GB on device cpu.*no settings", refused("train", "--teacher", wan_folder))


def test_both_experts_stay_on_a_gpu_that_has_room(monkeypatch):
    config, found = make_config(teacher="wan2.2-t2v-a14b", overrides=["device=cuda"]), {}
    size = sizes.find_size(config.teacher)
    for gb in (80, 141, 180):
        have(monkeypatch, cuda=gb * 1e9)
        found[gb] = advice.fits_all_experts(size, config)
    assert found == {80: False, 141: True, 180: True}


def test_a_run_that_may_not_fit_gets_a_warning_and_one_that_cannot_is_refused(tiny, monkeypatch):
    """On the device, and in host memory: the second expert, embeddings; loading needs room for both experts."""
    folder = tiny("wan2.2")
    size, settings = (
        sizes.find_size(str(folder)),
        ["dtype=float32", "accumulate=1", "prompt_count=10", "batch=2", "pool=2"],
    )
    cuda, cpu = (make_config("phased", str(folder), None, [*settings, f"device={name}"]) for name in ("cuda", "cpu"))
    beside = sum(estimate.host_memory(size, cuda).values())
    assert beside > 4 * (size.parameters + 10 * size.prompt)
    assert estimate.needs(size, cpu) == {"cpu": estimate.peak(size, cpu) + beside}
    needed, least = estimate.needs(size, cuda), estimate.least_needs(size, cuda)
    have(monkeypatch, cuda=needed["cuda"] / 0.94, cpu=needed["cpu"])
    assert advice.check(size, cuda) is None
    have(monkeypatch, cuda=needed["cuda"] / 0.94, cpu=needed["cpu"] - 1)
    assert "GB on device cpu, where" in advice.check(size, cuda)
    have(monkeypatch, cuda=needed["cuda"] / 0.96, cpu=needed["cpu"])
    assert "GB on device cuda, where" in advice.check(size, cuda)
    for free in ({"cuda": least["cuda"], "cpu": needed["cpu"]}, {"cuda": 1e12, "cpu": least["cpu"] - 1}):
        have(monkeypatch, **free)
        with pytest.raises(UserError, match="GB on device"):
            advice.check(size, cuda)


def test_a_resumed_run_is_offered_only_settings_that_it_may_change():
    size, config = sizes.find_size("wan2.1-14b"), make_config("phased", "wan2.1-14b", Path("paper"))
    new, resumed = (
        set(re.findall(r"--set (\w+)=", gpu_dry_run.dry_run(size, config, 1, again))) for again in (False, True)
    )
    assert {"batch", "fake", "fits"} <= new
    assert "fits" in resumed
    assert resumed <= set(ON_RESUME)


def test_what_would_fit_is_named(monkeypatch):
    """Settings first, then processes: docs/gpus.md's figures of Wan2.1-14B."""
    size, config = (
        sizes.find_size("wan2.1-14b"),
        make_config("phased", "wan2.1-14b", Path("paper"), (*tiny_pipelines.EXACT, "device=cuda")),
    )
    settings = "--set dtype=bfloat16 --set checkpointing=true --set accumulate=64 --set fake=lora --set fake_lr=4e-06"
    none = "no settings and no number of processes would make it fit"
    have(monkeypatch, cuda=80e9, cpu=1e12)
    assert advice.what_would_fit(size, config, 1, 1) == f"it would fit, at 68.6 GB, with {settings}"
    have(monkeypatch, cuda=53e9, cpu=1e12)
    assert advice.what_would_fit(size, config, 1, 1).startswith(f"it would fit on 2 GPUs, with {settings}")
    assert advice.what_would_fit(size, config, 1, 1).endswith(" --processes 2")
    monkeypatch.setenv("TORCHELASTIC_RUN_ID", "none")  # there, --processes would change nothing
    assert advice.what_would_fit(size, config, 1, 1).endswith(": let torchrun start 2")
    have(monkeypatch, cuda=80e9, cpu=20e9)  # no room to load it
    assert advice.what_would_fit(size, config, 1, 1) == none
    have(monkeypatch, cpu=60e9)  # without a GPU more processes take of the same memory, and so does what is offloaded
    assert advice.what_would_fit(size, dataclasses.replace(config, device="cpu"), 1, 1) == none
    have(monkeypatch, cpu=100e9)
    assert advice.what_would_fit(size, dataclasses.replace(config, device="cpu"), 1, 1).endswith(settings)


def test_a_file_of_prompts_is_read_once(tmp_path, monkeypatch):
    read, prompts = [], tmp_path / "prompts.txt"
    prompts.write_text("a\nb\n")
    monkeypatch.setattr(estimate, "read_rows", lambda path: read.append(path) or read_rows(path))
    config = make_config(teacher="wan2.1-14b", overrides=[f"prompts={prompts}", "dtype=float32", "fake=full"])
    have(monkeypatch, cpu=60e9)
    advice.what_would_fit(sizes.find_size(config.teacher), config, 1, 1)
    assert estimate.count_prompts(config) == 2
    assert read == [prompts]


def printed(monkeypatch, capsys, gpus: list[GPU], *settings: str, teacher: str, count: int = 1) -> list[str]:
    """The lines that a dry run with the recipe paper prints."""
    monkeypatch.setattr(gpu_dry_run, "read_gpus", lambda: gpus)
    train.train(teacher=teacher, recipe=Path("paper"), set_=list(settings), dry_run=True, gpus=count)
    return capsys.readouterr().out.splitlines()


def test_the_command_prints_the_plan_that_it_estimates(monkeypatch, capsys):
    settings = "sizes=[480x832, 832x480]", "frames=33", "guidance=4.5", "shift=3", "prompt_count=100"
    networks = "student=lora", "student_rank=8", "fake=full"
    lines = printed(monkeypatch, capsys, read_gpus(), *settings, *networks, teacher="wan2.1-1.3b", count=1)
    assert lines[:5] == [
        "method   phased, for 4 steps with shift 3",
        "samples  480 x 832 and 832 x 480, 33 frames",
        "teacher  guidance 4.5",
        "trained  student: LoRA of rank 8; critic: full fine-tuning",
        "prompts  100 from pdmd",
    ]


def test_the_command_prints_memory_hours_and_dollars(monkeypatch, capsys):
    gpus = [GPU("small", 70, 1000, 10, utilisation=0.5), GPU("large", 90, 1000, 10, utilisation=0.5, price=2)]
    lines = printed(monkeypatch, capsys, gpus, "generator_steps=3", teacher="wan2.1-14b", count=8)
    total, step_memory, *_ = lines[lines.index("") + 1 :]  # the plan comes first
    assert total.split() == "GB of memory on each of 8 GPUs, at most 74.5".split()
    assert step_memory.split() == "a training step 74.5".split()
    parts = [line for line in lines if re.match(" {4}\\S", line)]
    named = {line.strip().rsplit("  ", 1)[0].strip() for line in parts}
    assert named >= {estimate.FROZEN, estimate.STUDENT, estimate.CRITIC, estimate.ACTIVATIONS, estimate.GATHERED}
    assert sum(float(line.split()[-1]) for line in parts) == pytest.approx(74.5, abs=0.3)
    step = re.search(r"(\S+) TFLOP$", "\n".join(lines), re.MULTILINE)
    hours = 3 * float(step[1].replace(",", "")) / 500 / 3600
    small, large = (next(line.split() for line in lines if line.startswith(name)) for name in ("small", "large"))
    assert (small[1], small[-2:]) == ("no", [f"{hours:.0f}", "-"])
    assert (large[1], large[-2:]) == ("yes", [f"{hours:.0f}", f"{2 * hours:.0f}"])
    assert not any(", add " in line for line in lines)  # it fits, and is cheap
    assert "use --processes 8 in place of --gpus" in lines[-3]
    assert "leave out --dry-run and set --device cuda" in lines[-1]
    by_hub_id = printed(
        monkeypatch, capsys, gpus, "generator_steps=3", teacher="Wan-AI/Wan2.1-T2V-14B-Diffusers", count=8
    )
    assert by_hub_id == lines[:-2]  # nothing is downloaded, which no test can


@pytest.mark.integration
def test_the_command_prints_what_would_fit_and_what_would_be_cheaper(monkeypatch, capsys):
    """The options are printed as one adds them to the command."""
    lines = printed(monkeypatch, capsys, [GPU("usual", 80, 10**6, 10**6, 0.5)], teacher="wan2.1-14b")
    start = lines.index("To fit GPUs of 80 GB, add one of these lines:")
    options = [line.rsplit("  ", 1) for line in lines[start + 1 : start + 3]]
    assert [option.strip() for option, _ in options] == ["--gpus 8", "--set fake=lora --set fake_lr=4e-06"]
    assert [effect for _, effect in options] == ["74 GB on each GPU", "69 GB"]
    assert not any("cheaper" in line for line in lines)

    lines = printed(monkeypatch, capsys, [GPU("usual", 80, 1000, 100, 0.5)], "dtype=float32", teacher="wan2.1-1.3b")
    start = next(i for i, line in enumerate(lines) if line.startswith("To make it cheaper on usuals"))
    cheaper = dict(line.strip().split("  ", 1) for line in lines[start + 1 : start + 4])
    hours = {option: float(effect.split()[0].replace(",", "")) for option, effect in cheaper.items()}
    whole = float(next(line for line in lines if line.startswith("usual")).split()[-2].replace(",", ""))
    assert hours["--set dtype=bfloat16"] == pytest.approx(whole / 10, rel=0.01)
    assert hours["--set batch=16"] == pytest.approx(whole / 4, rel=0.01)
    assert hours["--set fits=1"] < whole / 2


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("utilisation = 0.4\n[H100]\nmemory = 80\nbfloat16 = 989\nfloat32 = 67\nprize = 3\n", "did you mean 'price'"),
        ("utilisation = 45\n", "utilisation = 45 is out of range"),
        ("utilisation = 0,4\n", "is not TOML"),
    ],
)
def test_a_mistake_in_the_list_of_gpus_is_one_line(tmp_path, monkeypatch, text: str, says: str):
    monkeypatch.setattr(machine, "GPUS", tmp_path / "gpus.toml")
    machine.GPUS.write_text(text)
    with pytest.raises(UserError, match=r"gpus\.toml") as caught:
        machine.read_gpus()
    assert says in str(caught.value)


def test_a_long_run_prints_what_it_trains_on_how_long_and_how_much_memory(
    wan_folder, tmp_path, monkeypatch, cli, capsys
):
    def enough(*_):
        raise UserError("enough")

    def said(*settings: str) -> list[str]:
        sets = [word for setting in (f"prompts={file}", *settings) for word in ("--set", setting)]
        assert cli("train", "--teacher", wan_folder, *sets) == 2
        return capsys.readouterr().out.splitlines()

    file = tmp_path / "captions.txt"
    file.write_text('[{"a": 1},\na dog\x1b[2J\n' + "x" * 100 + "\nnot shown\n")
    monkeypatch.setattr("pdmd.train.preparation.prepare", enough)
    assert said() == [f"loading {wan_folder}"]
    _, what, how_long, memory = said("generator_steps=1000000000")
    shown = f'[{{"a": 1}}, | a dog⟨U+001B⟩[2J | {"x" * 60}...'
    prompts = "4 prompts of 1 to 2 words (median 2); each is used about 12,000,000,000 times"
    assert what == f"trains: a phased student of {wan_folder} on {prompts}; first ones in {file}: {shown}"
    assert re.fullmatch(
        r"takes:  about [\d,.]+ (days|h) on cpu, after loading and encoding prompts; validation comes on top.*",
        how_long,
    )
    assert re.fullmatch(r"needs:  about [\d.]+ GB on cpu, [\d.]+ GB on the disk", memory)
    assert said("generator_steps=1000000000", "probe_every=0")[2].endswith("encoding prompts")


def test_pdmds_own_prompts_are_named(monkeypatch) -> None:
    monkeypatch.setattr(advice, "speed", lambda device, dtype: 1e9)
    assert "pdmd's own prompts" in advice.outlook(sizes.find_size("sprites"), make_config(teacher="sprites"))[0]


def test_a_run_that_the_disk_cannot_hold_is_refused_or_warned_about(monkeypatch):
    """With the paper's recipe a checkpoint of Wan2.1-14B has the critic's weights and its optimiser's two moments: 12
    bytes a parameter, as much for the adapter in training, and the pool."""
    size, config = sizes.find_size("wan2.1-14b"), make_config(None, "wan2.1-14b", Path("paper"))
    adapter, pool = 4 * 64 * size.rank_1_lora, 4 * 256 * size.latent
    checkpoint, student = estimate.on_disk(size, config)
    assert checkpoint == 12 * size.parameters + 4 * adapter + pool
    assert student == 4 * adapter
    free = 5 * checkpoint
    monkeypatch.setattr(advice, "disk_room", lambda folder: free)
    assert advice.check_disk(size, config, Path("run")) is None
    free = 2.5 * checkpoint
    assert "4 checkpoints of 179 GB at a time" in str(advice.check_disk(size, config, Path("run")))
    free = 1.5 * checkpoint
    with pytest.raises(UserError, match="make room, or name another disk with --out"):
        advice.check_disk(size, config, Path("run"))


def test_long_sampling_is_announced(wan_folder, monkeypatch):
    model = load_model(str(wan_folder))
    monkeypatch.setattr(sampling, "speed", lambda device, dtype: 1e6)
    assert sampling.outlook(model, 1, 1) == ""
    days = []
    for frames in None, 1:
        line = sampling.outlook(model, 10**6, frames)
        days += re.findall(r"^takes:  about ([\d,.]+) days on cpu for 1,000,000 samples of wan2.1$", line)
    clip, still = (float(text.replace(",", "")) for text in days)
    assert clip > 1.9 * still
    assert sampling.outlook(object(), 10**6, None) == ""


def test_a_download_that_the_hubs_cache_cannot_hold_is_warned_of(monkeypatch, tmp_path):
    monkeypatch.setattr(huggingface_hub.constants, "HF_HUB_CACHE", str(tmp_path))
    size, snapshot = sizes.find_size("wan2.1-1.3b"), hub.Snapshot("maker/wan", "main", "0" * 40, ())
    files = PipelineFolder(snapshot.folder, ["model.safetensors"], {})
    source = dataclasses.replace(find_planned("wan2.1-1.3b"), snapshot=snapshot, files=files)
    monkeypatch.setattr(advice, "disk_room", lambda _: 10 * machine.GB)
    warning = advice.check_download(source, size)
    assert re.search(r"takes up to 28\.9 GB in .* 10 GB are free; make room, or set HF_HUB_CACHE", warning)
    monkeypatch.delenv("HF_HUB_CACHE")  # it overrides HF_HOME
    monkeypatch.delenv("HUGGINGFACE_HUB_CACHE", raising=False)
    assert "set HF_HOME" in advice.check_download(source, size)
    monkeypatch.setattr(advice, "disk_room", lambda _: 100 * machine.GB)
    assert advice.check_download(source, size) is None


@pytest.mark.parametrize(("teacher", "keeps"), [("wan2.1-1.3b", True), ("wan2.1-14b", False)])
def test_attention_is_kept_where_a_gpu_of_80_gb_has_room(monkeypatch, teacher, keeps):
    monkeypatch.setattr(advice, "room", lambda *_: 80 * machine.GB)
    config = make_config(None, teacher, None, ["device=cuda"])
    assert advice.should_keep_attention(sizes.find_size(teacher), config) == keeps
