"""Several processes train as one does: the same losses, checkpoints for any number of them, and one that is killed."""

import itertools
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from unittest import mock

import numpy as np
import psutil
import pytest
import torch
from safetensors.torch import load_file

from pdmd.config import make_config
from pdmd.distributed import processes, sharding
from pdmd.distributed.roll_call import roll_call
from pdmd.distributed.store import keep_backends_on_loopback
from pdmd.errors import Interrupted, UserError
from pdmd.io.checksums import SUMS, sha256
from pdmd.media import write_png
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime import embeddings
from pdmd.train.data.training_prompts import EncodedPrompts
from pdmd.train.preparation import prepare
from pdmd.train.preparing.checks import check_tokens
from pdmd.train.saved_state import checkpoints
from pdmd.train.trainers.rounding import dither
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.validating import validation_metrics
from tests.support import tiny_pipelines
from tests.support.forks import DONE, KILLED, Process, train_together
from tests.support.hostile_inputs import flipped
from tests.support.parallel_runs import CUT, LORA, RUNS, SMALL, finish, same_losses, start, two_train
from tests.support.trainers import trainer_at
from tests.support.versions import needs


def signal_last(number: int) -> Callable[[], object]:
    """A function that sends a signal to the last process only."""
    return lambda: os.kill(os.getpid(), number) if processes.rank() == processes.world_size() - 1 else None


def faults(folder: Path) -> None:
    """Stop a run and start another from it, finish the run `begun`, and kill one."""
    try:
        finish(start(folder, "stopped", "lora"), at_cut=signal_last(signal.SIGTERM))
    except Interrupted as interrupted:
        print(f"stopped at {interrupted}", flush=True)
    settings = *RUNS["lora"][2], "generator_steps=2", "lr=1e-15", f"start_from={folder / 'stopped'}"
    finish(Run.create(folder / "from-checkpoint", make_config("phased", str(folder / "wan"), None, settings)))
    finish(Run.reopen(folder / "begun"), resume=True)
    finish(start(folder, "killed", "mixture"), at_cut=signal_last(signal.SIGKILL))


def disagree(folder: Path) -> None:
    """Finish a run whose processes see its samples get better and worse. If each decided by itself whether to keep a
    student, which all of them write together, they would wait for each other."""
    seen = itertools.count(1)
    validation_metrics.ValidationMetrics.gap = lambda *_, **__: (
        1 / next(seen) if processes.rank() else float(next(seen))
    )
    signal.alarm(300)  # instead of half a day
    finish(start(folder, "judged", "judged"))
    signal.alarm(0)


def save_as_before(trainer: RunTrainer, folder: Path, keep: int, *_: object) -> None:
    """Write the checkpoint that one process of an earlier version wrote."""
    path = folder / f"step-{trainer.done:06d}.pt"
    folder.mkdir(exist_ok=True)
    content = {"experts": [net.state_dict() for net in trainer.experts], "fake": trainer.critic.net.state_dict()}
    content |= {
        "expert": trainer.student.optimizer.state_dict(),
        "fake_optimizer": trainer.critic.optimizer.state_dict(),
    }
    pools = {bucket.frames: vars(pool) for bucket, pool in trainer.pools.items()}
    torch.save({"version": 1, "step": trainer.done, **content, "average": trainer.ema or None, "pools": pools}, path)
    path.with_suffix(".json").write_text(json.dumps({"sha256": sha256(path), "version": 1, "step": trainer.done}))


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    """Two runs of one process, a mixture's and a Wan's with LoRA, and the second once more, by an earlier version and
    stopped in the middle."""
    folder = tmp_path_factory.mktemp("parallel")
    tiny_pipelines.wan_two(folder / "wan")
    finish(start(folder, "one-mixture", "mixture"))
    finish(start(folder, "one-lora", "lora"))
    with pytest.MonkeyPatch.context() as earlier:
        earlier.setattr(checkpoints, "save", save_as_before)
        with pytest.raises(Interrupted):
            finish(start(folder, "begun", "lora"), at_cut=signal_last(signal.SIGTERM))
    return folder


@pytest.fixture(scope="module")
def two_processes(folder) -> tuple[str, list[str]]:
    """Two processes train four runs, go on with the stopped one, and are stopped and killed themselves."""
    return two_train(folder, "mixture", "half", "warm", disagree, faults)


def same_student(a: Path, b: Path) -> None:
    x, y = (load_model(str(run)).latents(["a cross"], [0], None) for run in (a, b))
    torch.testing.assert_close(x, y, rtol=0, atol=1e-4)


@pytest.mark.long
def test_two_processes_log_the_losses_of_one_and_write_its_student(folder, two_processes):
    same_losses(folder / "two-mixture", folder / "one-mixture")
    same_student(folder / "two-mixture", folder / "one-mixture")


@pytest.mark.long
def test_the_checkpoints_of_two_processes_and_of_an_earlier_version_are_models(folder, two_processes):
    """In the middle of a phase, where the student is the EMA."""
    same_student(folder / "two-mixture/checkpoints/step-000004", folder / "two-mixture")
    cut = f"checkpoints/step-{CUT:06d}"
    same_student(folder / "begun" / f"{cut}.pt", folder / "stopped" / cut)
    same_student(folder / "from-checkpoint", folder / "stopped" / cut)


@pytest.mark.long
def test_machines_with_their_own_disks_are_refused(tmp_path):
    """Two working folders stand for two disks, and the folder above them for a shared one."""

    def check(folder: Path) -> None:
        disk = folder / f"machine-{processes.rank()}"
        disk.mkdir()
        os.chdir(disk)
        processes.check_shared_disk(Path("../runs/a"))
        with pytest.raises(UserError, match="runs/a is on another disk for rank 1"):
            processes.check_shared_disk(Path("runs/a"))

    assert two_train(tmp_path, check)[0] == DONE
    assert not list(tmp_path.rglob(".shared*"))


@pytest.mark.integration
def test_two_processes_exchange_weights_in_bfloat16(folder, two_processes):
    """As they do by the default recipe. One and two processes round in another order."""
    finish(start(folder, "one-half", "half"))
    same_losses(folder / "two-half", folder / "one-half", within=0.02)


@pytest.mark.integration
def test_two_processes_share_a_warm_start(folder, two_processes):
    """Three experts start as the teacher's two networks, so one of them is copied from another's shards."""
    finish(start(folder, "one-warm", "warm"))
    same_losses(folder / "two-warm", folder / "one-warm", within=1e-3)
    same_student(folder / "two-warm", folder / "one-warm")


@pytest.mark.long
@pytest.mark.parametrize("run", ["experts", "full-experts", "sizes"])
def test_two_processes_train_two_networks_or_several_sizes_as_one_does(tmp_path, run):
    """In each update one of two sharded networks gets no gradient, and all processes must take the same size."""
    tiny_pipelines.wan(tmp_path / "wan", boundary=0.875, domain="open")
    assert two_train(tmp_path, run)[0] == DONE
    finish(start(tmp_path, "one", run))
    same_losses(tmp_path / f"two-{run}", tmp_path / "one", within=1e-3)
    same_student(tmp_path / f"two-{run}", tmp_path / "one")


@pytest.mark.long
@needs("context")
def test_four_processes_in_groups_of_two_train_as_one_does(tmp_path):
    """With `context=2`, each group has its own rows, and splits their tokens. The second phase starts from a pool that
    the groups sample together."""
    folder = tiny_pipelines.wan_two(tmp_path / "wan", height=32, width=48)
    settings = *SMALL, *LORA, "fake=full", "pool=5", "ema=0.5"

    def train(name: str, context: int) -> None:
        config = make_config("phased", str(folder), None, (*settings, f"context={context}"))
        finish(Run.create(tmp_path / name, config))

    assert Process(lambda: train_together(4, lambda: train("four", context=2))).end() == DONE
    train("one", context=1)
    same_losses(tmp_path / "four", tmp_path / "one", within=1e-3)
    same_student(tmp_path / "four", tmp_path / "one")


@pytest.mark.integration
def test_processes_that_disagree_about_the_best_student_do_not_wait_for_each_other(folder, two_processes):
    assert (folder / "judged" / "student" / "student.json").is_file()


@pytest.mark.integration
def test_a_signal_to_one_process_saves_all_and_one_process_resumes(folder, two_processes):
    """Two processes logged the steps before the signal."""
    run = folder / "stopped"
    assert f"stopped at {CUT}" in two_processes[1]
    assert checkpoints.step_of(checkpoints.newest(run / "checkpoints")) == CUT
    assert checkpoints.list_checkpoints(run / "checkpoints")[-1].is_dir()
    finish(Run.reopen(run), resume=True)
    same_losses(run, folder / "one-lora")


@pytest.mark.integration
def test_two_processes_resume_where_one_of_an_earlier_version_stopped(folder, two_processes):
    run = folder / "begun"
    assert {path.suffix for path in checkpoints.list_checkpoints(run / "checkpoints")} == {".pt", ""}
    same_losses(run, folder / "one-lora")
    same_student(run, folder / "one-lora")


@pytest.mark.integration
def test_a_killed_process_ends_the_run_with_one_line_and_leaves_the_checkpoint(folder, two_processes):
    ended, lines = two_processes
    assert ended == KILLED
    (line,) = [line for line in lines if line.startswith("refused: ")]
    assert "another process of this run has ended" in line
    assert "--resume" in line
    assert checkpoints.step_of(checkpoints.newest(folder / "killed" / "checkpoints")) < CUT + 1
    finish(Run.reopen(folder / "killed"), resume=True)
    same_losses(folder / "killed", folder / "one-mixture")


@pytest.mark.integration
def test_a_damaged_checkpoint_or_one_of_another_teacher_is_one_line(folder, two_processes):
    run = Run.reopen(folder / "two-mixture")
    run.close()
    task = prepare(run.config)
    checkpoint = checkpoints.newest(run.checkpoints)
    parts = sorted(checkpoint.iterdir())
    assert len(parts) == 5  # a file from each process, the version, the samples to start from, and the checksums
    for part in parts:
        whole = part.read_bytes()
        for at in np.random.default_rng(0).integers(0, len(whole), 20):
            part.write_bytes(flipped(whole, at))
            with pytest.raises(UserError, match=r"is damaged.*; delete those after step-0+2, which is whole") as caught:
                checkpoints.newest(run.checkpoints)
            assert part.name in str(caught.value) or part.name == SUMS
        part.write_bytes(whole)
    trainer = trainer_at(task.teacher, run.config, 1)
    trainer.experts *= 2
    with pytest.raises(UserError, match="does not fit this teacher"):
        checkpoints.load(trainer, checkpoint)
    for part in checkpoint.glob("*.safetensors"):
        part.write_bytes(part.read_bytes()[: part.stat().st_size // 2])
    with pytest.raises(UserError, match="is damaged") as caught:
        checkpoints.load(trainer_at(task.teacher, run.config, 1), checkpoint)
    assert len(str(caught.value).splitlines()) == 1


def test_a_batch_that_does_not_split_evenly_is_one_line(monkeypatch):
    monkeypatch.setattr(processes, "world_size", lambda: 2)
    with pytest.raises(UserError, match="batch = 3 cannot be split evenly over 2 processes"):
        processes.check_batch_split(3, 1, processes.world_size())


def test_more_processes_than_samples_compute_each_sample_equally_often(monkeypatch):
    """Then the mean of their gradients is that of the batch. The recipe for U-Nets has a batch of 4."""
    monkeypatch.setattr(processes, "world_size", lambda: 8)
    rows = []
    for rank in range(8):
        monkeypatch.setattr(processes, "rank", lambda rank=rank: rank)
        rows += list(range(4))[processes.RowSplit().own(4)]
    assert rows == [0, 1, 2, 3, 0, 1, 2, 3]
    assert "2 of them compute each sample" in processes.check_batch_split(4, 1, 8)
    assert processes.check_batch_split(8, 1, 8) == ""


def test_neighbours_that_share_tokens_have_the_same_rows(monkeypatch):
    monkeypatch.setattr(processes, "world_size", lambda: 4)
    split = processes.RowSplit(2)
    rows = []
    for rank in range(4):
        monkeypatch.setattr(processes, "rank", lambda rank=rank: rank)
        rows.append(list(range(6))[split.own(6)])
    assert rows == [[0, 1, 2], [0, 1, 2], [3, 4, 5], [3, 4, 5]]
    with pytest.raises(UserError, match="batch = 3 cannot be split evenly over 2 groups of 2 processes"):
        processes.check_batch_split(3, 2, 4)


def test_a_process_reads_only_its_own_prompts(wan_folder, monkeypatch):
    task = prepare(make_config("phased", str(wan_folder), None, SMALL))
    read, phase, read_all = [], task.config.plan().phases[0], EncodedPrompts.read
    trainer = RunTrainer(task)

    def draw():
        return trainer.validation_inputs(phase)[1]

    whole = draw()
    monkeypatch.setattr(EncodedPrompts, "read", lambda bank, rows: read.append(len(rows)) or read_all(bank, rows))
    monkeypatch.setattr(processes, "world_size", lambda: 2)
    monkeypatch.setattr(processes, "rank", lambda: 1)
    own = draw()
    assert read == [2]
    for name in ("start", "cond", "t", "eps"):
        assert torch.equal(getattr(own, name), getattr(whole, name)[2:])


def test_tokens_that_do_not_split_evenly_are_one_line(tmp_path):
    def refused(teacher, *settings):
        with pytest.raises(UserError) as caught:
            check_tokens(load_teacher(teacher), make_config("phased", teacher, None, settings), [5, 1])
        return str(caught.value)

    wan = str(tiny_pipelines.wan(tmp_path / "wan"))
    assert refused(wan, "context=3") == "context = 3 does not divide the 8 tokens of a sample"
    assert refused(wan, "context=8") == "context = 8 does not divide the 4 tokens of a sample"
    assert refused(wan, "context=2", "compile=true") == "context does not work with compile; leave one of them out"
    assert "cannot split its tokens over processes" in refused("mixture", "context=2")
    with pytest.raises(UserError, match="context = 2 does not divide 1 processes"):
        prepare(make_config("phased", wan, None, ["context=2"]))


@pytest.mark.slow
def test_the_command_under_torchrun(tmp_path):
    """Only one process prints, and there is one student."""
    run, settings = tmp_path / "run", ["--set", "generator_steps=3", "--set", "batch=4", "--out"]
    command = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2", "-m", "pdmd"]

    def train(*words: object) -> subprocess.CompletedProcess:
        words = ("train", "--method", "phased", "--teacher", "mixture", *words, *settings, run)
        env = {**os.environ, "OMP_NUM_THREADS": "1"}
        return subprocess.run([*command, *map(str, words)], env=env, capture_output=True, text=True, timeout=300)

    refused = train("--set", "context=2")
    assert refused.returncode != 0
    (line,) = [line for line in refused.stderr.splitlines() if line.startswith("pdmd: ")]
    assert line == "pdmd: context = 2: teacher mixture cannot split its tokens over processes"
    assert not run.exists()
    done = train()
    assert done.returncode == 0, done.stderr
    assert load_model(str(run)).latents([""], [0], None).shape == (1, 2)
    assert checkpoints.list_checkpoints(run / "checkpoints")[-1].is_dir()
    assert done.stdout.count(str(run / "student")) == 1


@pytest.mark.slow
def test_networks_of_two_experts_in_two_processes(tmp_path):
    """Student and critic are fully fine-tuned, LoRA, or one of each. The ranks split rows or tokens."""
    tiny_pipelines.wan_two(tmp_path / "wan")
    names = [name for name, (_, teacher, _) in RUNS.items() if teacher == "wan" and not name.startswith("half")]
    for name in names:
        finish(start(tmp_path, f"one-{name}", name))
    ended, lines = two_train(tmp_path, *names)
    assert ended == DONE, lines
    for name in names:
        same_losses(tmp_path / f"two-{name}", tmp_path / f"one-{name}")
        x, y = (load_model(str(tmp_path / f"{n}-{name}")).latents(["a cross"], [0], None) for n in ("one", "two"))
        torch.testing.assert_close(x, y, rtol=0, atol=1e-3)


@pytest.mark.parametrize(
    ("variables", "gpus", "own"),
    [
        ({"LOCAL_RANK": "3"}, 8, 3),
        ({"LOCAL_RANK": "3"}, 1, 0),  # the cluster shows each process a GPU of its own
        ({"RANK": "11"}, 8, 3),  # started without torchrun
    ],
)
def test_each_process_takes_a_gpu_that_it_sees(monkeypatch, variables: dict[str, str], gpus: int, own: int) -> None:
    monkeypatch.delenv("LOCAL_RANK", raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert processes.own_gpu(gpus) == own


def test_more_processes_than_gpus_are_refused(monkeypatch) -> None:
    monkeypatch.setenv("LOCAL_RANK", "4")
    with pytest.raises(UserError, match="4 GPUs"):
        processes.own_gpu(4)


def test_a_restarted_job_does_not_see_the_addresses_of_its_dead_processes() -> None:
    """torchrun keeps its store. Rank 0 comes late, and a process of the first attempt has died while it waited."""
    store = torch.distributed.HashStore()

    def attempt(address: str) -> bytes:
        with ThreadPoolExecutor() as pool:
            seen = pool.submit(lambda: processes.attempt_store(store, 1, 2).get("address"))
            time.sleep(0.05)
            processes.attempt_store(store, 0, 2).set("address", address)
            return seen.result()

    assert attempt("first") == b"first"
    store.add("pdmd/tickets", 1)
    assert attempt("second") == b"second"


@pytest.mark.parametrize("has_roll_call", [False, True], ids=["train", "bench"])
def test_processes_on_one_machine_listen_only_on_loopback(tmp_path, monkeypatch, has_roll_call):
    """The store and the backends have no password, and a cluster's shell names a public interface for all jobs."""
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "eth0")
    meet = processes.meet

    def meet_after_roll_call() -> torch.distributed.Store:
        with roll_call():
            return meet()

    def check_sockets(folder: Path) -> None:
        listening = [c for c in psutil.Process().net_connections("tcp") if c.status == psutil.CONN_LISTEN]
        assert {connection.laddr.ip for connection in listening} == {"127.0.0.1"}
        assert os.environ["NCCL_SOCKET_IFNAME"] in ("lo", "lo0")
        processes.barrier()

    if has_roll_call:
        monkeypatch.setattr(processes, "meet", meet_after_roll_call)
    assert two_train(tmp_path, check_sockets)[0] == DONE


def test_processes_on_several_machines_keep_their_interfaces(monkeypatch):
    """On its own machine, rank 0 may know the store as localhost."""
    variables = {"WORLD_SIZE": "4", "LOCAL_WORLD_SIZE": "2", "MASTER_ADDR": "localhost", "NCCL_SOCKET_IFNAME": "ib0"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    keep_backends_on_loopback()
    assert os.environ["NCCL_SOCKET_IFNAME"] == "ib0"


def test_a_process_warns_while_it_waits(monkeypatch, capfd) -> None:
    """As in a shell on a cluster, which has the variables of a job."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    about = {"WORLD_SIZE": "2", "RANK": "0", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port)}
    for name, value in about.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(processes, "WARN_AFTER", 0.1)
    monkeypatch.setattr(processes, "RENDEZVOUS_TIMEOUT", timedelta(seconds=0.3))
    with pytest.raises(UserError, match="unset WORLD_SIZE"):
        processes.meet()
    assert "waiting for the other processes of this run (WORLD_SIZE=2, RANK=0" in capfd.readouterr().err


@pytest.mark.skipif(sys.platform == "win32", reason="needs process groups")
@pytest.mark.long
def test_ctrl_c_with_several_processes_saves_and_exits_with_130(tmp_path):
    """torchrun would end with a traceback and exit code 1."""
    run = tmp_path / "run"
    words = "train --teacher mixture --processes 2 --set generator_steps=100000 --set batch=4 --set probe_every=0"
    command = [sys.executable, "-m", "pdmd", *words.split(), "--out", str(run)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, start_new_session=True) as started:
        while started.poll() is None and not list(run.glob("checkpoints/step-*")):
            time.sleep(0.1)
        os.killpg(started.pid, signal.SIGINT)  # as a terminal does
        said = started.communicate(timeout=120)[1]
    assert started.returncode == 130, said
    assert "Traceback" not in said
    assert said.count(f"interrupted at step {checkpoints.last_step(run / 'checkpoints')};") == 1


@pytest.mark.long
@pytest.mark.parametrize("caches", [1, 2])
def test_processes_with_one_cache_share_the_encoding(tmp_path, caches):
    """For the paper's recipe, one process would encode first frames for hours. Two caches stand for two machines."""
    teacher, rng = tiny_pipelines.wan22_i2v(tmp_path / "wan", domain="open"), np.random.default_rng(0)
    with (tmp_path / "prompts.jsonl").open("w") as file:
        for i in range(6):
            write_png(tmp_path / f"{i}.png", rng.integers(0, 256, (32, 32, 3), np.uint8))
            print(json.dumps({"text": "a red circle" + " left" * i, "image": f"{i}.png"}), file=file)

    def encode(cache: str) -> None:
        settings = *SMALL, "prompt_count=6", f"prompts={tmp_path / 'prompts.jsonl'}", f"embeddings={tmp_path / cache}"
        prepare(make_config("phased", str(teacher), None, settings))

    def count_files(folder: Path) -> None:
        with mock.patch.object(embeddings, "_write", wraps=embeddings._write) as write:
            encode(f"cache-{processes.rank() % caches}")
        (folder / f"count-{processes.rank()}").write_text(str(write.call_count))

    assert two_train(tmp_path, count_files)[0] == DONE
    counts = [int((tmp_path / f"count-{rank}").read_text()) for rank in (0, 1)]
    assert counts == {1: [7, 6], 2: [13, 13]}[caches]  # six first frames, six prompts and the negative prompt
    encode("alone")
    assert sorted(os.listdir(tmp_path / "cache-0")) == sorted(os.listdir(tmp_path / "alone"))
    for file in (tmp_path / "alone").iterdir():
        torch.testing.assert_close(load_file(tmp_path / "cache-0" / file.name), load_file(file))


@pytest.mark.long
def test_two_processes_dither_as_one_does(tmp_path):
    """Five rows do not split evenly, and a single row leaves one process without a shard."""

    def dithered() -> torch.nn.Module:
        net = torch.nn.Sequential(torch.nn.Linear(3, 5), torch.nn.Linear(5, 1))
        for parameter in net.parameters():
            parameter.data.fill_(0.375)
        dither(sharding.shard(net, torch.device("cpu")), torch.Generator().manual_seed(0))
        return net

    def save(folder: Path) -> None:
        if weights := sharding.weights_of(dithered()):
            torch.save(weights, folder / "two.pt")

    assert two_train(tmp_path, save)[0] == DONE
    torch.testing.assert_close(torch.load(tmp_path / "two.pt"), dithered().state_dict(), rtol=0, atol=0)


@pytest.mark.long
def test_a_sharded_critic_in_bfloat16_starts_as_that_of_one_process(tmp_path):
    """It is copied from the teacher's shards, and then dithered."""
    tiny_pipelines.wan(tmp_path / "wan", domain="open")
    assert two_train(tmp_path, "half-paper")[0] == DONE
    finish(start(tmp_path, "one", "half-paper"))
    critics = [tiny_pipelines.wan_transformer() for _ in range(2)]
    for critic, run in zip(critics, ("two-half-paper", "one"), strict=True):
        checkpoints.load_network(critic, tmp_path / run / "checkpoints/step-000002", "fake")
    two, one = (critic.blocks[0].attn1.to_q.weight for critic in critics)
    assert (two - one).abs().median() < 0.1 * (one - one.bfloat16()).abs().median()
