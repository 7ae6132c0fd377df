"""Where models run and in what precision: what `--device` and `--dtype` do, and what they refuse."""

import json
import shutil

import pytest
import torch
from safetensors.torch import save
from tokenizers import Tokenizer
from tokenizers.models import Unigram
from transformers import T5TokenizerFast

from pdmd.errors import UserError
from pdmd.io.libraries.installed import is_before
from pdmd.sample import load_model
from pdmd.teachers import Compute, Lora, check_device, compute_in, interface
from pdmd.teachers.families.wan import Wan
from pdmd.teachers.load import load_teacher, save_student
from pdmd.teachers.runtime.embeddings import Embeddings, _read, _write, encoder_dtype
from pdmd.teachers.runtime.runner import place
from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from tests.support import tiny_pipelines
from tests.support.moves import recorded_moves
from tests.support.simulation.card import card

PROMPTS = ["a red circle", "two small blue squares moving left"]
HALF, ON_CARD = Compute("bfloat16"), Compute(device="cuda")


@pytest.mark.parametrize("kind", ["teacher", "full", "lora"])
def test_a_model_runs_in_bfloat16_and_says_so(wan_folder, tmp_path, kind):
    spec = wan_folder
    if kind != "teacher":
        teacher, spec = load_teacher(str(wan_folder)), tmp_path
        nets = [teacher.network(1.0, Lora(f"expert_{k}", 2, 2, k) if kind == "lora" else None) for k in range(2)]
        save_student(teacher, nets, (1.0, 0.8, 0.0), (0, 1), tmp_path)
    scheduler = "euler" if kind == "teacher" else None
    model, half = (load_model(str(spec), compute=compute, scheduler=scheduler) for compute in (None, HALF))
    x, y = (one.latents(PROMPTS, [0, 1], None) for one in (model, half))
    assert y.dtype == torch.float32
    assert 1e-5 < (x - y).norm() / x.norm() < 0.1
    assert half.teacher.owner(1.0).blocks[0].attn1.to_q.weight.dtype == torch.bfloat16
    assert half.identity == model.identity | {"dtype": "bfloat16"}  # the default says nothing, as ever


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["teacher", "full", "lora"])
def test_experts_change_places_once_in_a_sample(tmp_path, monkeypatch, kind):
    """Never both on the device, and none moved for each of its steps."""
    spec = tiny_pipelines.wan(tmp_path / "two", boundary=0.8, guidance=[4.0, 2.0], steps=6)
    if kind != "teacher":
        teacher, spec = load_teacher(str(spec)), tmp_path / "student"
        spec.mkdir()
        lora = {1.0: Lora("first", 2, 2, 0), 0.5: Lora("second", 2, 2, 0)} if kind == "lora" else {}
        nets = [teacher.network(t, lora.get(t)) for t in (1.0, 0.5)]
        save_student(teacher, nets, (1.0, 0.9, 0.8, 0.4, 0.0), (0, 0, 1, 1), spec)
    moves = recorded_moves(monkeypatch)
    with card(1e9):
        model = load_model(str(spec), compute=ON_CARD)
        model.teacher.experts_fit_on_device, own = False, model.teacher.experts
        nets = own if kind == "teacher" else list(dict.fromkeys((*own, *model.experts)))
        expected = model.latents(PROMPTS, [0, 1], None)  # it ends with the second expert on the card
        for _ in range(2):
            moves.clear()
            assert torch.equal(model.latents(PROMPTS, [0, 1], None), expected)
            assert len([net for net, _ in moves if net in nets]) == 2 * len(nets)
            assert [place(net).type for net in own] == ["cpu", "cuda"]


def test_a_torch_for_cpus_says_how_to_get_one_for_gpus(monkeypatch):
    """Who has just bought a GPU may have installed pdmd without one."""
    monkeypatch.setattr(torch.backends.cuda, "is_built", lambda: False)
    monkeypatch.setattr(torch, "zeros", lambda *_, device: (_ for _ in ()).throw(AssertionError("no CUDA")))
    with pytest.raises(UserError, match=r"torch is for CPUs; if there is a GPU, pip uninstall torch torchvision"):
        check_device("cuda")


def test_a_driver_that_is_too_old_is_named(monkeypatch):
    """Rented machines often have one. The words are those of torch's own error."""

    def zeros(*_, device):
        raise RuntimeError("The NVIDIA driver on your system is too old (found version 12040).")

    monkeypatch.setattr(torch.backends.cuda, "is_built", lambda: True)
    monkeypatch.setattr(torch, "zeros", zeros)
    with pytest.raises(UserError, match=r"driver is too old for this torch; .* for an older CUDA.*docs/install.md"):
        check_device("cuda")


def test_transformers_are_offloaded_for_the_text_encoder(wan_folder, tmp_path, monkeypatch):
    """An encoder can be as large as the transformer: 11 GB beside 3 for Wan2.1-1.3B."""
    seen, embed = [], Wan.embed
    monkeypatch.setattr(Wan, "embed", lambda self, prompts: seen.append(place(net).type) or embed(self, prompts))
    with card(1e9):
        teacher = load_teacher(str(wan_folder), embeddings=tmp_path, compute=ON_CARD)
        (net,) = teacher.experts
        teacher.encode(PROMPTS)
        assert seen == ["cpu"] * 3  # the negative prompt is encoded, too
        assert place(net).type == "cuda"


@pytest.mark.parametrize("call", ["embed", "_decode"])
def test_transformers_are_offloaded_when_memory_runs_out(wan_folder, monkeypatch, call):
    """`pdmd sample` and `bench` keep the text encoder in the CPU's memory, and move the transformers only if they have
    to."""
    own, tried = getattr(Wan, call), []

    def small(self, x):
        tried.append(place(net).type)
        if tried[-1] == "cuda":
            raise torch.OutOfMemoryError("CUDA out of memory")
        return own(self, x)

    monkeypatch.setattr(Wan, call, small)
    with card(1e9):
        teacher = load_teacher(str(wan_folder), compute=ON_CARD)
        (net,), x = teacher.experts, torch.zeros(1, *teacher.shape(5), device="cuda")
        teacher.encode(PROMPTS) if call == "embed" else teacher.decode(x)
        assert tried == ["cuda", "cpu"]
        assert place(net).type == "cuda"


def test_a_gpu_computes_in_bfloat16_unless_told_otherwise(monkeypatch):
    monkeypatch.setattr(interface, "check_device", lambda device: None)
    chosen = [compute_in(*words) for words in (("cuda:1",), ("cuda", "float32"), ("cpu",), ("cpu", "bfloat16"))]
    assert [compute.dtype for compute in chosen] == ["bfloat16", "float32", "float32", "bfloat16"]
    assert chosen[0].stated == {"dtype": "bfloat16", "device": "cuda:1"}


def test_what_is_encoded_ahead_changes_no_sample(wan_folder, monkeypatch):
    """Batches that are not announced are encoded when they come."""
    model, encoded, embed = load_model(str(wan_folder), steps=1, scheduler="euler"), [], Wan.embed
    expected = [model.latents(batch, [0, 1], None) for batch in (PROMPTS, PROMPTS[::-1])]
    monkeypatch.setattr(Wan, "embed", lambda self, prompts: encoded.append(prompts) or embed(self, prompts))
    model.encode_ahead([PROMPTS, PROMPTS])
    assert encoded == [PROMPTS, [""]]
    for batch, latents in zip((PROMPTS, PROMPTS[::-1]), expected, strict=True):
        assert torch.equal(model.latents(batch, [0, 1], None), latents)
    assert encoded == [PROMPTS, [""], PROMPTS[::-1]]


def test_an_embedding_belongs_to_the_precision_of_its_encoder(tmp_path):
    kept = Embeddings(tmp_path, PipelineFolder.read(tmp_path), ())
    assert [encoder_dtype(device) for device in ("cpu", "cuda:1")] == [torch.float32, torch.bfloat16]
    assert kept.path("a cat") == kept.path("a cat", encoder_dtype("cpu")) != kept.path("a cat", encoder_dtype("cuda"))


def test_a_rare_character_is_spelt_as_the_tokenizers_file_says(wan_folder, tmp_path):
    """Here by its bytes. transformers 5 alone makes it an unknown word."""
    folder = shutil.copytree(wan_folder, tmp_path / "wan")
    pieces = ["<pad>", "</s>", "<unk>", "a", *(f"<0x{i:02X}>" for i in "漢".encode())]
    by_file = Tokenizer(Unigram([(piece, -1.0) for piece in pieces], unk_id=2, byte_fallback=True))
    by_file.save(str(folder / "tokenizer" / "tokenizer.json"))
    (folder / "tokenizer" / "tokenizer_config.json").write_text('{"tokenizer_class": "T5Tokenizer", "extra_ids": 0}')
    index = json.loads((folder / "model_index.json").read_text())
    (folder / "model_index.json").write_text(json.dumps(index | {"tokenizer": ["transformers", "T5TokenizerFast"]}))
    expected = by_file.encode("a漢").ids
    assert len(expected) == 1 + len("漢".encode())
    assert is_before("transformers", "5") or 2 in T5TokenizerFast.from_pretrained(folder / "tokenizer")("a漢").input_ids
    assert load_teacher(str(folder)).pipeline.tokenizer("a漢").input_ids == expected


def test_a_stored_embedding_with_a_changed_number_is_not_read(tmp_path):
    kept, rows = (
        Embeddings(tmp_path, PipelineFolder.read(tmp_path), ()),
        {"a": torch.arange(8.0) / 3, "b": torch.ones(2, 3).bfloat16()},
    )
    _write(kept.path("a cat"), {name: x.float() for name, x in rows.items()})
    torch.testing.assert_close(_read(kept.path("a cat")), rows)
    file = kept.path("a cat")
    content = bytearray(file.read_bytes())
    content[-2] ^= 1
    file.write_bytes(content)
    assert _read(kept.path("a cat")) is None
    file.write_bytes(save(rows))  # as pdmd 0.1 wrote it
    torch.testing.assert_close(_read(kept.path("a cat")), rows)
