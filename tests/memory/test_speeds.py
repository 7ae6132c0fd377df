"""The speeds that dry runs assume, the time that validation adds, and the command for many GPUs."""

import pytest
import torch

from pdmd.config import make_config
from pdmd.teachers.runtime.runner import Runner
from pdmd.teachers.sources.find import find_planned
from pdmd.train import loop
from pdmd.train.memory import advice, gpu_dry_run, machine, sizes
from pdmd.train.memory.passes import validation_passes
from pdmd.train.memory.sampling import sample_flops
from tests.support import tiny_pipelines


@pytest.mark.parametrize(("name", "seconds"), [("RTX 4090", 240), ("A100", 189), ("H200", 95)])
def test_a_clip_takes_about_its_published_time(name: str, seconds: float) -> None:
    """Wan2.1-1.3B with 50 guided steps. gpus.toml names the sources."""
    flops = sample_flops(sizes.find_size("wan2.1-1.3b"), 100, None)
    (gpu,) = [gpu for gpu in machine.read_gpus() if gpu.name == name]
    assert flops / gpu.speed("bfloat16") == pytest.approx(seconds, rel=0.1)


@pytest.mark.parametrize(
    ("name", "entry"),
    [
        ("NVIDIA H100 80GB HBM3", "H100"),
        ("NVIDIA A100-SXM4-80GB", "A100"),
        ("NVIDIA GeForce RTX 4090", "RTX 4090"),
        ("NVIDIA H100 PCIe", None),
        ("NVIDIA GeForce RTX 4090 Laptop GPU", None),
        ("NVIDIA A100-SXM4-80GB MIG 1g.10gb", None),
        ("NVIDIA RTX A1000", None),
        ("NVIDIA H800", None),
    ],
)
def test_only_the_listed_card_gets_its_speed(name: str, entry: str | None, monkeypatch) -> None:
    """Any other card is measured, and training reaches only a part of the speed of a matrix product."""
    monkeypatch.setattr(torch.cuda, "get_device_name", lambda device: name)
    monkeypatch.setattr(machine, "_speed_of_matrix_product", lambda device, dtype: 100.0)
    listed = {gpu.name: gpu.speed("bfloat16") for gpu in machine.read_gpus()}
    assert machine.speed("cuda", "bfloat16") == (listed[entry] if entry else 50.0)


def test_a_user_can_list_a_slower_variant(tmp_path, monkeypatch) -> None:
    """An entry without a utilisation takes the one at the top, as in the files of earlier versions."""
    text = machine.GPUS.read_text() + '["H100 PCIe"]\nmemory = 80\nbfloat16 = 100\nfloat32 = 50\n'
    monkeypatch.setattr(machine, "GPUS", tmp_path / "gpus.toml")
    machine.GPUS.write_text(text)
    assert machine.listed_gpu("NVIDIA H100 PCIe").speed("bfloat16") == pytest.approx(32e12)
    assert machine.listed_gpu("NVIDIA H100 80GB HBM3").name == "H100"


@pytest.mark.integration
def test_a_single_image_of_ltx_is_priced_as_one_frame_of_its_latent(tmp_path) -> None:
    """Its autoencoder compresses time by 8, and Wan's by 4."""
    source = find_planned(str(tiny_pipelines.ltx(tmp_path / "ltx")))
    clip, image = (sizes.size_of(source, {"frames": frames}) for frames in (33, 1))
    assert clip.latent == 5 * image.latent
    assert sample_flops(clip, 1, 1) == pytest.approx(clip.forward_flops(1 / 5))


@pytest.mark.integration
@pytest.mark.parametrize("method", ["phased", "trajectory"])
def test_validation_takes_about_the_counted_passes(method: str, cli, tmp_path, monkeypatch) -> None:
    """The run's samples are counted at each call of a network outside its updates."""
    wan = tiny_pipelines.wan21(tmp_path / "wan", domain="open", frames=1)
    rows, call, train_step = [], Runner.call, loop.train_step

    def counted_call(teacher, net, x, *args, **kwargs):
        rows.append(len(x))
        return call(teacher, net, x, *args, **kwargs)

    def uncounted_step(trainer):
        before = len(rows)
        metrics = train_step(trainer)
        del rows[before:]
        return metrics

    monkeypatch.setattr(Runner, "call", counted_call)
    monkeypatch.setattr(loop, "train_step", uncounted_step)
    settings = ["generator_steps=4", "probe_every=3", "batch=2", "prompt_count=40", "ema=0", *tiny_pipelines.EXACT]
    settings += ["pool=2", "fits=1"] if method == "phased" else []
    assert cli("train", "--teacher", wan, "--method", method, *(f"--set={setting}" for setting in settings)) == 0
    expected = validation_passes(sizes.find_size(str(wan)), make_config(method, str(wan), None, settings))
    assert sum(rows) == pytest.approx(expected, rel=0.1 if method == "phased" else 0)  # the teacher's steps vary


def test_many_gpus_get_the_command_for_several_machines(monkeypatch) -> None:
    """--processes starts all its processes on one machine."""
    assert "--processes 8" in gpu_dry_run.processes_advice(8)
    for gpus, command in (64, "--nnodes 8 --nproc-per-node 8"), (12, "--nnodes 3 --nproc-per-node 4"):
        line = gpu_dry_run.processes_advice(gpus)
        assert f"torchrun {command}" in line
        assert "--processes" not in line

    monkeypatch.setattr(advice, "room", lambda device, processes: 1e12)
    monkeypatch.setattr(advice, "processes_that_fit", lambda *_: 16)
    config = make_config(teacher="wan2.1-1.3b", overrides=["device=cuda"])
    assert "torchrun --nnodes 2" in advice.what_would_fit(sizes.find_size(config.teacher), config, 1, 1)
