"""Training on fake CUDA tensors: every family goes through, and what would fail on a GPU fails here."""

import gc
from pathlib import Path

import pytest
import torch
import torch.distributed as dist
from transformers import AutoTokenizer

from pdmd.config import make_config
from pdmd.io.libraries.installed import is_before
from pdmd.plan import WARM_START
from pdmd.sample import guided_flow, noise
from pdmd.teachers import Compute
from pdmd.teachers.families.wan import Wan
from pdmd.teachers.runtime.embeddings import Embeddings
from pdmd.teachers.sources.find import find_planned
from pdmd.teachers.sources.published import PUBLISHED, Blueprint
from pdmd.train.data.batches import Batches
from pdmd.train.memory import estimate, sizes
from tests.gpu_test.blank import blank_teacher
from tests.support import tiny_pipelines
from tests.support.simulation.gpu import fake_gpu
from tests.support.simulation.meter import Meter
from tests.support.simulation.processes import fake_processes
from tests.support.simulation.run import Piece, measure, with_blocks
from tests.support.trainers import trainer_at

pytestmark = pytest.mark.fault("a GPU that is not there")

SETTINGS = ("dtype=bfloat16", "checkpointing=true", "batch=8", "accumulate=8", "pool=8", "steps=2")
MEMORY = {estimate.FROZEN, estimate.STUDENT, estimate.EMA, estimate.CRITIC, estimate.POOL, estimate.ACTIVATIONS}
KINDS = {"adapters": ("student=lora", "fake=lora"), "whole": ("student=full", "fake=full")}
#: Every family with every kind. The default tests run each family on one GPU, and Wan2.1 on two: see below.
CASES = [
    pytest.param(family, kind, processes, marks=[pytest.mark.slow] if processes > 1 or family == "wan2.1" else [])
    for family in tiny_pipelines.MODELS
    for kind, processes in (("adapters", 1), ("whole", 4))
]


def one_block(folder: Path, *settings: str) -> tuple[Piece, ...]:
    """What the pieces of a step take with a teacher that is left with a single block."""
    config = make_config("phased", str(folder), None, (*SETTINGS, "device=cuda", "fits=1", "image_every=0", *settings))
    return measure(str(folder), with_blocks(find_planned(str(folder)).blueprint, 1), config)


def check_pieces(pieces: tuple[Piece, ...], processes: int) -> None:
    *updates, forward = pieces
    for piece in updates:
        assert piece.memory.keys() == MEMORY | ({estimate.GATHERED} if processes > 1 else set())
        assert min(piece.memory.values()) > 0
        assert piece.flops > forward.flops > 0
    assert not dist.is_initialized()


@pytest.mark.parametrize(("family", "kind", "processes"), CASES)
def test_a_family_trains(tiny, family, kind, processes):
    """On one GPU, and on several that shard weights and batch."""
    with fake_processes(processes):
        pieces = one_block(tiny(family), *KINDS[kind])
    check_pieces(pieces, processes)


def test_of_two_experts_one_is_on_the_gpu(tiny):
    """Its weights take two bytes each."""
    folder = str(tiny("wan2.2"))
    size = sizes.size_by_formulas(with_blocks(find_planned(folder).blueprint, 1), find_planned(folder).settings)
    for piece in one_block(folder, *KINDS["adapters"]):
        assert piece.memory[estimate.FROZEN] < 3 * size.parameters


def test_processes_shard_weights_and_the_tokens_of_a_sample(tiny):
    """A GPU's norms return float32, but attention over shared tokens needs one dtype."""
    with fake_processes(2):
        pieces = one_block(tiny("wan2.1"), "student=full", "fake=lora", "context=2")
    check_pieces(pieces, 2)


@pytest.mark.parametrize(
    ("teacher", "processes", "settings"),
    [
        ("wan2.2-t2v-a14b", 1, ("fake=lora",)),
        ("wan2.1-1.3b", 1, ("student=full", "fake=full", "dtype=float32")),
        ("wan2.1-1.3b", 1, ("fake=lora", "accumulate=1", "offload=true")),
        ("wan2.1-1.3b", 4, ("fake=full",)),
    ],
)
def test_the_estimate_is_what_a_step_takes(teacher, processes, settings):
    """Two blocks of a published network, in the second phase with its pool."""
    settings = (*SETTINGS, "batch=4", "accumulate=4", "fits=1", "pool_refresh=0", "device=cuda", *settings)
    config, blueprint = make_config("phased", teacher, None, settings), with_blocks(PUBLISHED[teacher].blueprint, 2)
    size = sizes.size_by_formulas(blueprint)
    with fake_processes(processes):
        fit, update, forward = measure(teacher, blueprint, config)
    taken = max(piece.peak for piece in (fit, update, forward))
    assert estimate.total(size, config, processes) == pytest.approx(taken, rel=0.2)
    assert estimate.step_flops(size, config) == pytest.approx(config.batch * (fit.flops + update.flops), rel=0.1)


def test_what_a_block_keeps_without_checkpointing_is_as_computed():
    """Large models have 30 blocks and more: an error in one is an error of the whole."""
    settings = ("checkpointing=false", "fake=lora", "batch=1", "fits=1", "pool=1", "steps=2", "device=cuda")
    config, taken = make_config("phased", "wan2.1-1.3b", None, settings), []
    for blocks in (1, 2):
        blueprint = with_blocks(PUBLISHED["wan2.1-1.3b"].blueprint, blocks)
        expected = estimate.total(sizes.size_by_formulas(blueprint), config)
        taken.append((expected, max(piece.peak for piece in measure("wan2.1-1.3b", blueprint, config))))
    expected, measured = (two - one for one, two in zip(*taken, strict=True))
    if is_before("torch", "2.11") and torch.backends.cuda.is_built():  # that build keeps 12 % less than estimated
        assert measured <= expected <= 1.2 * measured
    else:
        assert expected == pytest.approx(measured, rel=0.1)


class RandomEncoder(Embeddings):
    """Embeddings by a text encoder of random weights. Nothing is read or written."""

    encoders = ("text_encoder",)

    def __init__(self, blueprint: Blueprint) -> None:
        self.blueprint = blueprint

    def load(self, part, device):
        return sizes.build_encoder(self.blueprint).to(device)

    def rows(self, prompts, embed, device, changes=""):
        return list(embed(prompts))


def test_the_text_encoder_leaves_the_gpu(tiny):
    """By the pipeline's own code. The transformer is offloaded meanwhile, and is back afterwards."""
    spec, meter = str(tiny("wan2.1")), Meter()
    tokenizer, blueprint = AutoTokenizer.from_pretrained(Path(spec) / "tokenizer"), find_planned(spec).blueprint

    def taken() -> float:
        gc.collect()
        meter.restart()
        return sum(meter.parts("").values())

    with fake_gpu(meter):
        teacher = blank_teacher(spec, blueprint, Compute("bfloat16", device="cuda"))
        teacher.embeddings, teacher.pipeline.tokenizer = RandomEncoder(blueprint), tokenizer
        before = taken()
        teacher.encode(["a cross"])
        assert taken() == before > 0


@pytest.mark.parametrize("family", ["wan2.1", "qwen-image"])
def test_a_condition_can_come_from_the_cpu(tiny, family):
    """`encode` leaves it there. Programs pass it on as it is. Latents become pixels, too."""
    spec = str(tiny(family))
    with fake_gpu(Meter()):
        teacher = blank_teacher(spec, find_planned(spec).blueprint, Compute("bfloat16", device="cuda"))
        x, cond = noise(teacher, [0], teacher.frames), teacher.encode(["a cross"])
        assert guided_flow(teacher, x, cond, (1.0, 0.5)).device == teacher.device
        assert teacher.velocity(teacher.experts[0], x, x.new_ones(1), cond).device == teacher.device
        assert teacher.decode(x).shape[0] == 1


def test_a_tensor_on_the_wrong_device_raises(tiny, monkeypatch):
    velocity = Wan.velocity
    monkeypatch.setattr(Wan, "velocity", lambda self, net, x, t, cond: velocity(self, net, x, t, cond).cpu())
    with pytest.raises(RuntimeError, match=r"two (different )?devices,? cuda:0(,| and) cpu"):
        one_block(tiny("wan2.1"))


@pytest.mark.parametrize("kind", KINDS)
def test_two_networks_train_together_while_the_teacher_may_be_offloaded(tiny, kind):
    """An adapter's backward pass needs its base on the GPU, whichever expert the teacher used meanwhile."""
    folder = str(tiny("wan2.2"))
    lengths = "steps=4", "batch=2", "accumulate=2", "fits=1", "image_every=0", "prompt_count=1"
    config = make_config("stepwise", folder, None, (*SETTINGS, *KINDS[kind], *lengths, "boundary=3", "device=cuda"))
    with fake_gpu(Meter()):
        teacher = blank_teacher(folder, with_blocks(find_planned(folder).blueprint, 1), config.compute)
        trainer = trainer_at(teacher, config, 0, Batches(teacher, config))
        trainer.update()
        assert all(next(net.parameters()) in trainer.student.optimizer.state for net in trainer.experts)
        on_gpu = [next(net.parameters()).device.type for net in teacher.experts].count("cuda")
    assert on_gpu == estimate.experts_on_device(sizes.find_size(folder), config)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("family", ["wan2.1", "wan2.2"])
def test_a_warm_start_goes_through_while_other_networks_are_offloaded(tiny, family, kind):
    folder = str(tiny(family))
    lengths = "warm_start=1", "generator_steps=3", "batch=2", "accumulate=2", "image_every=0", "prompt_count=1"
    config = make_config("phased", folder, None, (*SETTINGS, *KINDS[kind], *lengths, "device=cuda"))
    with fake_gpu(Meter()):
        teacher = blank_teacher(folder, with_blocks(find_planned(folder).blueprint, 1), config.compute)
        trainer = trainer_at(teacher, config, WARM_START, Batches(teacher, config))
        trainer.update()
        moments = [moment["exp_avg"] for moment in trainer.student.optimizer.state.values()]
        assert {moment.device.type for moment in moments} == {"cuda"}
        trainer.end_stage()
        assert trainer.critic
