"""Model folders and checkpoints from outside can hold anything: pdmd loads them or refuses them with a UserError, and
never runs code from them."""

import json
import pickle
import re
import shutil
from pathlib import Path

import pytest
import torch
import torch.distributed.checkpoint as dcp
from hypothesis import given, settings
from hypothesis import strategies as st
from safetensors.torch import load_file, save_file

from pdmd.config import make_config
from pdmd.errors import UserError
from pdmd.io.checksums import SUMS, sums
from pdmd.run import Run
from pdmd.sample import load_model
from pdmd.teachers.load import load_teacher
from pdmd.teachers.runtime.embeddings import encoder_class
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from pdmd.train.saved_state import checkpoints
from pdmd.train.trainers.run_trainer import RunTrainer
from tests.support.hostile_inputs import EXAMPLES, Payload, fuzz, mangled, twisted
from tests.support.sandbox import refused_or_read
from tests.support.systems import needs_linux
from tests.support.tiny_pipelines import wan
from tests.support.trainers import trainer_at

pytestmark = [
    needs_linux,
    pytest.mark.fault("a hostile model's folder or checkpoint, by hypothesis"),
    pytest.mark.usefixtures("nothing_outside"),
]
#: Loading takes its time: fewer of them.
loaded = settings(fuzz, max_examples=max(5, EXAMPLES // 20))


@pytest.fixture(scope="module")
def pipeline(tmp_path_factory) -> Path:
    return wan(tmp_path_factory.mktemp("wan"))


def copied(pipeline: Path, to: Path) -> Path:
    """A copy of a folder made of links, so that it is fast."""
    shutil.rmtree(to, ignore_errors=True)
    return Path(shutil.copytree(pipeline, to, copy_function=lambda a, b: Path(b).symlink_to(a)))


def replaced(path: Path, content: bytes) -> None:
    path.unlink(missing_ok=True)
    path.write_bytes(content)


@loaded
@given(data=st.data())
def test_described(pipeline, tmp_path, data) -> None:
    folder = copied(pipeline, tmp_path / "wan")
    names = sorted(path.relative_to(folder) for path in folder.rglob("*.json"))
    name = data.draw(st.sampled_from(names))
    content = (pipeline / name).read_bytes()
    small = len(content) < 10_000
    described = twisted(json.loads(content)).map(str.encode) | mangled(content) if small else mangled(content)
    replaced(folder / name, data.draw(described))
    refused_or_read(lambda: load_model(str(folder)))


@loaded
@given(data=st.data())
def test_weights(pipeline, tmp_path, data) -> None:
    folder = copied(pipeline, tmp_path / "wan")
    name = data.draw(st.sampled_from(sorted(path.relative_to(folder) for path in folder.rglob("*.safetensors"))))
    content = (pipeline / name).read_bytes()
    head = 8 + int.from_bytes(content[:8], "little")
    start = data.draw(mangled(content[:head]) | st.just(content[: head // 2]))
    replaced(folder / name, start + content[head:])
    refused_or_read(lambda: load_model(str(folder)))


@pytest.mark.parametrize("part", ["transformer", "vae", "text_encoder"])
def test_a_network_without_all_its_weights_is_refused(pipeline, tmp_path, part: str) -> None:
    """diffusers would leave them uninitialised, transformers would draw them at random."""
    folder = copied(pipeline, tmp_path / "wan")
    (path,) = (folder / part).glob("*.safetensors")
    tensors = load_file(path)
    gone = sorted(tensors)[0]
    del tensors[gone]
    path.unlink()
    save_file(tensors, path, {"format": "pt"})
    with pytest.raises(UserError, match=f"cannot load .*its files lack 1 of its weights: {re.escape(gone)}$"):
        load_model(str(folder))


@pytest.mark.parametrize("part", ["transformer", "vae", "text_encoder"])
@pytest.mark.fault("code in a model's folder or a checkpoint")
def test_a_pickle_that_would_run_code_is_refused(pipeline, tmp_path, part: str) -> None:
    folder, marker = copied(pipeline, tmp_path / "wan"), tmp_path / "ran"
    (weights,) = (folder / part).glob("*.safetensors")
    name = {"model.safetensors": "pytorch_model.bin"}.get(weights.name, weights.with_suffix(".bin").name)
    weights.unlink()
    torch.save({"w": Payload(marker)}, folder / part / name)
    with pytest.raises(UserError, match="cannot load"):
        load_model(str(folder))
    assert not marker.exists()


@pytest.mark.parametrize("part", ["transformer", "text_encoder", "tokenizer"])
@pytest.mark.parametrize("kept", [False, True], ids=["to sample", "to train"])
@pytest.mark.fault("code in a model's folder or a checkpoint")
def test_code_beside_a_pipeline_is_not_run(pipeline, tmp_path, part: str, kept: bool, monkeypatch) -> None:
    """diffusers loads a class from a file of the folder where it trusts it, and from any module that can be imported;
    to train, prompts' embeddings are cached, and the text encoder is loaded by itself."""
    folder, marker = copied(pipeline, tmp_path / "wan"), tmp_path / "ran"
    (folder / part / "own.py").write_text(f"open({str(marker)!r}, 'w')\n")
    (folder / "own.py").write_text(f"open({str(marker)!r}, 'w')\n")
    monkeypatch.syspath_prepend(folder)
    index = json.loads((pipeline / "model_index.json").read_text())
    replaced(folder / "model_index.json", json.dumps(index | {part: ["own", "Own"]}).encode())
    with pytest.raises(UserError, match=f"its {part} is not a class of diffusers or transformers"):
        load_teacher(str(folder), embeddings=tmp_path / "kept" if kept else None).encode(["a cross"])
    with pytest.raises(UserError, match="not a model of transformers"):
        encoder_class(PipelineFolder(folder, (), {part: ["transformers", "pipeline"]}), part)
    assert not marker.exists()


@pytest.mark.fault("code in a model's folder or a checkpoint")
def test_a_pickle_in_a_text_encoder_loaded_by_itself_is_refused(pipeline, tmp_path) -> None:
    folder, marker = copied(pipeline, tmp_path / "wan"), tmp_path / "ran"
    teacher = load_teacher(str(folder), embeddings=tmp_path / "kept")
    (folder / "text_encoder" / "model.safetensors").unlink()
    torch.save({"w": Payload(marker)}, folder / "text_encoder" / "pytorch_model.bin")
    with pytest.raises(UserError, match=r"cannot load .*text_encoder"):
        teacher.encode(["a cross"])
    assert not marker.exists()


CONFIG = make_config("few-step", "mixture", None, ("generator_steps=2", "batch=4", "prompt_count=4", "probe_every=0"))


def new_trainer() -> RunTrainer:
    return trainer_at(load_teacher("mixture"), CONFIG)


@pytest.fixture(scope="module")
def checkpoint(tmp_path_factory) -> Path:
    """A checkpoint as many processes write it, but written by one. All its numbers are 0.25."""
    folder = tmp_path_factory.mktemp("checkpoint") / "step-000001"
    tensors = {
        name: torch.full_like(x, 0.25) for name, x in checkpoints._tensors(new_trainer(), with_moments=True).items()
    }
    dcp.save(tensors, storage_writer=dcp.HuggingFaceStorageWriter(str(folder), save_distributed=True), no_dist=True)
    return folder


def test_a_checkpoint_of_many_processes_loads(checkpoint) -> None:
    trainer = new_trainer()
    checkpoints.load(trainer, checkpoint)
    for trainee in (trainer.student, trainer.critic):
        moments = [trainee.optimizer.state[p] for p in trainee.net.parameters()]
        for tensors in (trainee.net.state_dict(), *moments):
            assert tensors
            assert all((x == 0.25).all() for x in tensors.values())


@pytest.mark.fault("code in a model's folder or a checkpoint")
def test_a_checkpoint_of_version_1_is_refused_and_not_unpickled(checkpoint, tmp_path, cli, capsys) -> None:
    """Its metadata is a pickle that runs code. torch's own reader shows that it does."""
    marker, run = tmp_path / "ran", Run.create(tmp_path / "run", CONFIG)
    run.close()
    folder = run.checkpoints / "step-000001"
    shutil.copytree(checkpoint, folder)
    (folder / ".metadata").write_bytes(pickle.dumps(Payload(marker)))
    with pytest.raises(Exception):  # noqa: B017, PT011 - after it has run, torch finds that it is not metadata
        dcp.FileSystemReader(folder).read_metadata()
    assert marker.exists()
    marker.unlink()
    (folder / SUMS).write_text(sums(folder, sorted(path.name for path in folder.iterdir())))
    assert cli("train", "--resume", "--out", run.folder) == 2
    (line,) = [line for line in capsys.readouterr().err.splitlines() if line.startswith("pdmd: ")]
    assert "resume the run with commit 151c83d in one process, then press Ctrl-C" in line
    assert not marker.exists()


@loaded
@given(data=st.data())
def test_header_of_a_checkpoint(checkpoint, tmp_path, data) -> None:
    """The header of a file: its tensors, and the offsets of its parts of them."""
    (path,) = checkpoint.iterdir()
    content = path.read_bytes()
    head = 8 + int.from_bytes(content[:8], "little")
    header = json.loads(content[8:head])
    offsets = twisted(json.loads(header["__metadata__"]["DCP_SHARDING_INFO"]))
    start = data.draw(mangled(content[:head]) | offsets.map(lambda text: with_offsets(header, text)))
    folder = tmp_path / "step-000001"
    folder.mkdir(exist_ok=True)
    (folder / path.name).write_bytes(start + content[head:])
    refused_or_read(lambda: checkpoints.load(new_trainer(), folder))


def with_offsets(header: dict, offsets: str) -> bytes:
    """The start of a safetensors file with this header, but other offsets."""
    metadata = header["__metadata__"] | {"DCP_SHARDING_INFO": offsets}
    text = json.dumps(header | {"__metadata__": metadata}).encode()
    return len(text).to_bytes(8, "little") + text
