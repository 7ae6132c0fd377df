"""2, 4 and 6 ranks split and gather rows so that they compute what one process does. The ranks are threads here, and
test_parallel.py has real processes."""

from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch import Tensor, nn
from torch.nn.utils import parameters_to_vector

from pdmd.config import Config, make_config
from pdmd.distributed import processes, sharding
from pdmd.distributed.processes import RowSplit
from pdmd.errors import UserError
from pdmd.sample import noise
from pdmd.teachers.load import load_teacher
from pdmd.train.data.batches import Batches
from pdmd.train.task import Task
from pdmd.train.trainers import subclass_state
from pdmd.train.trainers.run_trainer import RunTrainer
from pdmd.train.validating.validation_metrics import critic_lag
from pdmd.trainer import Trainer
from tests.support.thread_ranks import on_ranks
from tests.support.trainers import finish, trainer_at

COUNTS = 2, 4, 6
#: The number of ranks, and how many neighbours share the tokens of a sample.
LAYOUTS = [(2, 1), (2, 2), (4, 1), (4, 2), (6, 1), (6, 2), (6, 3)]


def distinct_rows(n: int) -> Tensor:
    """Rows (n, 3) that all differ, and that are not contiguous in memory."""
    return torch.arange(3.0 * n).view(3, n).T


@pytest.mark.parametrize(("count", "context"), LAYOUTS)
def test_each_group_has_its_own_rows_and_gathering_restores_the_batch(count, context):
    """A row that came twice, or not at all, would bias the gradient without any error."""
    batch, split = distinct_rows(12), RowSplit(context)
    own_rows = on_ranks(count, lambda rank: batch[split.own(12)])
    expected = np.repeat(np.split(batch.numpy(), count // context), context, axis=0)
    np.testing.assert_array_equal(torch.stack(own_rows), expected)
    for gathered in on_ranks(count, lambda rank: split.gather(own_rows[rank])):
        assert torch.equal(gathered, batch)


@pytest.mark.parametrize(
    ("count", "context", "batch", "rows"),
    [(2, 1, 1, "00"), (4, 1, 2, "0101"), (4, 2, 1, "0000"), (6, 1, 3, "012012"), (8, 2, 2, "00110011")],
)
def test_a_small_batch_is_repeated_over_the_groups(count, context, batch, rows):
    """Each sample has the same weight in the mean gradient, and the first gathered rows are the batch."""
    own_rows = on_ranks(count, lambda rank: list(range(batch))[RowSplit(context).own(batch)])
    assert own_rows == [[int(row)] for row in rows]


@pytest.mark.parametrize("at_once", [None, 2])
@pytest.mark.parametrize(("count", "context"), [(1, 1), *LAYOUTS])
def test_every_rank_gets_the_samples_of_one_process(count, context, at_once):
    """Also if the rows do not split evenly. All ranks make equally many calls, or sharded networks would hang."""

    def sample(n: int) -> tuple[Tensor, list[tuple]]:
        events = []

        def run(x: Tensor, cond: Tensor) -> Tensor:
            events.append(("run", len(x)))
            return 100 * x + cond

        split = RowSplit(context, at_once, lambda: events.append(("before",)))
        cond = -torch.arange(n)[:, None]
        return split.sample(run, distinct_rows(n), cond, lambda *done: events.append(("progress", *done))), events

    for n in 1, 5, 12, 13:
        share, expected_events = int(np.ceil(n * context / count)), []
        for done in range(0, share, at_once or share):
            expected_events += ("progress", done, share), ("before",), ("run", min(at_once or share, share - done))
        for samples, events in on_ranks(count, lambda rank, n=n: sample(n)):
            assert torch.equal(samples, 100 * distinct_rows(n) - torch.arange(n)[:, None])
            assert events == [*expected_events, ("progress", share, share)]


@pytest.mark.parametrize(("count", "context"), LAYOUTS)
def test_only_batches_that_split_evenly_are_taken(count, context):
    """A batch is taken exactly if each of its rows goes to equally many ranks, and the micro-batches hold a share."""
    groups = count // context
    for batch in range(1, 14):
        shares = on_ranks(count, lambda rank, batch=batch: np.arange(batch)[RowSplit(context).own(batch)])
        uses = np.bincount(np.concatenate(shares), minlength=batch)
        if np.ptp(uses):
            with pytest.raises(UserError, match=rf"batch = {batch}\b.* {groups}$"):
                processes.check_batch_split(batch, context, count)
            continue
        note = processes.check_batch_split(batch, context, count)
        assert f" {uses[0] // context} of them" in note if uses[0] > context else note == ""
        for accumulate in 1, 2, 3:
            largest = len(np.array_split(shares[0], accumulate)[0])
            assert Config(batch=batch, context=context, accumulate=accumulate).rows_at_once(count) == largest
    with pytest.raises(UserError, match=f"context = 5 .* {count} processes"):
        processes.check_batch_split(60, 5, count)


@pytest.mark.parametrize("count", COUNTS)
def test_all_ranks_agree_on_means_flags_and_values(count):
    """Ranks that disagree would log wrong losses, or wait for each other."""
    values = distinct_rows(count) ** 2
    for mean in on_ranks(count, lambda rank: processes.mean(values[rank])):
        torch.testing.assert_close(mean, (distinct_rows(count) ** 2).mean(0))
    assert torch.equal(values, distinct_rows(count) ** 2)
    assert on_ranks(count, lambda rank: processes.any_rank(rank == count - 1)) == [True] * count
    assert on_ranks(count, lambda rank: processes.any_rank(False)) == [False] * count
    assert on_ranks(count, lambda rank: processes.broadcast(f"of {rank}")) == ["of 0"] * count
    assert on_ranks(count, processes.all_gather) == [list(range(count))] * count


@pytest.mark.parametrize("count", COUNTS)
def test_the_other_ranks_find_what_rank_0_has_written(count):
    """So a model is downloaded only once."""
    events = []

    def work(rank: int) -> None:
        processes.barrier()
        with processes.main_process_first():
            events.append(rank)

    on_ranks(count, work)
    assert (events[0], sorted(events)) == (0, list(range(count)))


@pytest.mark.parametrize("machines", [1, 2])
@pytest.mark.parametrize("count", COUNTS)
def test_each_cache_folder_gets_every_missing_file_once(count, machines, tmp_path):
    """Each machine has a cache of its own, and its ranks share the work evenly."""
    missing = list("abcdefg")
    folders = [tmp_path / f"machine-{rank * machines // count}" for rank in range(count)]
    shares = on_ranks(count, lambda rank: processes.own_share(missing, folders[rank]))
    for folder in set(folders):
        of_machine = [share for share, its_folder in zip(shares, folders, strict=True) if its_folder == folder]
        assert sorted(np.concatenate(of_machine)) == missing
        assert np.ptp([len(share) for share in of_machine]) <= 1
        assert not list(folder.iterdir())


def test_a_machine_with_a_full_cache_does_not_leave_the_other_waiting(tmp_path):
    """All ranks take part in sharing the work, even those that have none."""
    missing = [[], ["a", "b"]]
    assert on_ranks(2, lambda rank: processes.own_share(missing[rank], tmp_path / str(rank))) == missing


@pytest.mark.parametrize("count", COUNTS)
def test_a_shard_knows_where_it_begins_in_the_whole_weight(count):
    """FSDP splits rows as torch.chunk does. Dithering needs the place, to give the weights of one process."""
    whole = torch.arange(7 * 2 * 3).view(7, 2, 3)
    chunks = whole.chunk(count)

    class Sharded:
        shape = whole.shape

        def __len__(self) -> int:
            return len(whole)

        def to_local(self) -> Tensor:
            return chunks[processes.rank()] if processes.rank() < len(chunks) else whole[:0]

    for (shard, first), chunk in zip(on_ranks(count, lambda rank: sharding.own_shard(Sharded())), chunks, strict=False):
        assert shard is chunk
        assert first == chunk[0, 0, 0]
    assert on_ranks(count, lambda rank: sharding.own_shard(whole)[1]) == [0] * count


@pytest.mark.parametrize(("count", "context"), [(4, 2), (6, 2), (6, 3)])
def test_the_ranks_that_share_rows_share_their_tokens_and_sum_their_gradients(count, context, monkeypatch):
    """torch fills a mesh with the ranks in row-major order. Its groups must be those of RowSplit."""

    def init_device_mesh(device: str, shape: tuple[int, ...], mesh_dim_names: tuple[str, ...]) -> dict:
        ranks = np.arange(count).reshape(shape)
        assert ranks.shape[mesh_dim_names.index("ring")] == 1
        groups = np.moveaxis(ranks, mesh_dim_names.index("ulysses"), -1).reshape(-1, context).tolist()
        return {("ring", "ulysses"): next(group for group in groups if processes.rank() in group)}

    def gradient_of_input(rank: int) -> tuple[list[int], list[int], Tensor]:
        monkeypatch.setattr(sharding.dist, "init_device_mesh", init_device_mesh, raising=False)
        group = sharding._context_mesh.__wrapped__("cpu", context)
        x = torch.ones(context, requires_grad=True)
        own_token = sharding._SumGradients.apply(x, group)[rank % context]
        ((1 + rank) * own_token).backward()
        own_rows = processes.all_gather(RowSplit(context).own(12))
        return group, [other for other in range(count) if own_rows[other] == own_rows[rank]], x.grad

    for group, with_same_rows, gradient in on_ranks(count, gradient_of_input):
        assert group == with_same_rows
        assert gradient.tolist() == [1 + rank for rank in group]


def test_a_rank_calls_a_sharded_expert_even_if_only_another_rank_needs_it(tiny, monkeypatch):
    """Its weights are gathered by all ranks together. The spare call must not change the result."""
    teacher = load_teacher(str(tiny("wan2.2")))
    x, t = noise(teacher, range(4), 5), torch.tensor([0.9, 0.85, 0.3, 0.95])
    cond = teacher.encode(["a cross", "a ring", "a red circle", "a square"])
    expected, calls = teacher.guided(x, t, cond), []
    for expert, net in enumerate(teacher.experts):
        net.register_forward_pre_hook(lambda *_, expert=expert: calls.append((processes.rank(), expert)))
    monkeypatch.setattr(sharding, "is_sharded", lambda net: True)
    rows = slice(0, 2), slice(2, 4)
    velocities = on_ranks(2, lambda rank: teacher.guided(x[rows[rank]], t[rows[rank]], cond[rows[rank]]))
    torch.testing.assert_close(torch.cat(velocities), expected, rtol=0, atol=1e-5)
    assert sorted(calls) == [(0, 0), (0, 1), (1, 0), (1, 1)]


@pytest.mark.parametrize(("count", "context"), [(4, 2), (6, 1)])
def test_a_later_phase_starts_from_the_samples_and_prompts_of_one_process(count, context, wan_folder):
    """Each rank reads only the prompts of its own rows."""
    teacher = load_teacher(str(wan_folder))

    def starts(context: int) -> tuple[Tensor, Tensor]:
        config = make_config("phased", str(wan_folder), None, ("batch=6", "prompt_count=5", f"context={context}"))
        batches, rng = Batches(teacher, config), torch.Generator().manual_seed(0)
        return batches.fresh_starts(teacher.experts, config.plan().phases[:1], batches.bucket(0), rng)

    expected = starts(1)
    for of_rank in on_ranks(count, lambda rank: starts(context)):
        torch.testing.assert_close(of_rank, expected, rtol=0, atol=1e-5)


def with_averaged_gradients(net: nn.Module, device: torch.device, context: int) -> nn.Module:
    """Stands for FSDP, which averages the gradients over all ranks. With context parallelism, each rank has only the
    part of a gradient that its own tokens cause."""

    def average(gradient: Tensor) -> Tensor:
        return torch.stack(processes.all_gather(gradient / context)).mean(0)

    for parameter in net.parameters():
        parameter.register_hook(average)
    return net


def short_run(batch: int, context: int) -> SimpleNamespace:
    """The log, the weights and the critic's lag after one update in each of two phases."""
    settings = f"batch={batch}", f"context={context}", "generator_steps=2", "fits=1", "pool=13", "lr=1e-4"
    config, teacher = make_config("phased", "mixture", None, settings), load_teacher("mixture")
    trainer = trainer_at(teacher, config, 0, Batches(teacher, config))
    log = finish(trainer)
    phase = trainer.plan.phases[-1]
    nets, own_rows = trainer.validation_inputs(phase)
    lag = critic_lag(nets, trainer.plan, phase, own_rows)
    weights = [parameters_to_vector(net.parameters()).detach() for net in trainer.experts]
    return SimpleNamespace(log=log, weights=torch.cat(weights), lag=lag)


@pytest.mark.parametrize(("count", "context", "batch"), [(2, 1, 12), (6, 2, 12), (4, 1, 2)])
def test_several_ranks_train_and_log_as_one_process(count, context, batch, monkeypatch):
    """The log has means over all ranks, and quantiles over the gathered rows."""
    expected = short_run(batch, 1)
    assert "normaliser/50%" in expected.log[0]
    monkeypatch.setattr(sharding, "shard", with_averaged_gradients)
    for run in on_ranks(count, lambda rank: short_run(batch, context)):
        for row, expected_row in zip(run.log, expected.log, strict=True):
            assert row == pytest.approx(expected_row, rel=1e-3)
        assert run.lag == pytest.approx(expected.lag, rel=1e-3)
        assert (run.weights - expected.weights).abs().mean() < 1e-6  # a hundredth of an update


class WithRunningMean(Trainer):
    running_mean = 0.0

    def state_dict(self):
        return super().state_dict() | {"running_mean": self.running_mean}

    def load_state_dict(self, state):
        super().load_state_dict(state)
        self.running_mean = state["running_mean"]


@pytest.mark.parametrize("count", COUNTS)
def test_each_rank_resumes_with_the_state_that_its_subclass_saved(count, tmp_path):
    """A running mean comes from a rank's own rows, so it differs between the ranks."""
    task = Task(make_config("dmd", "mixture", None, ()), load_teacher("mixture"), None, trainer=WithRunningMean)
    trainers = [RunTrainer(task) for _ in range(count)]
    for rank, trainer in enumerate(trainers):
        trainer.running_mean = rank + 1.0
        (tmp_path / subclass_state.file_name(rank)).write_bytes(subclass_state.packed(trainer))
        trainer.running_mean = 0.0
    on_ranks(count, lambda rank: subclass_state.restore(trainers[rank], tmp_path))
    assert [trainer.running_mean for trainer in trainers] == list(range(1, count + 1))
