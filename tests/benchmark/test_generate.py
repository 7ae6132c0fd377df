"""Generation: resumable at any sample; a sample is the same to the last bit however it came to be made."""

import json
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.generating.shard import Shard
from pdmd.benchmark.samples.manifest import Sample, manifest_line, read_manifest
from pdmd.benchmark.suites import get_suite, load_prompts
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_set import PromptSet
from pdmd.media import CODEC, LOSSLESS, Codec, read_video
from pdmd.sample import Model, load_model
from pdmd.teachers import Compute
from pdmd.teachers.interface import CONFIGURATION
from tests.support.folder_contents import contents
from tests.support.moves import recorded_moves
from tests.support.simulation.card import card
from tests.support.tiny_pipelines import wan

SUITE = get_suite("motion")


@pytest.fixture
def prompts() -> PromptSet:
    read = load_prompts(SUITE, "sprites")
    return replace(read, prompts=read.prompts[:5])


def test_a_second_run_makes_nothing(prompts, renderer, tmp_path) -> None:
    first = generate(Generation(SUITE, prompts, renderer), tmp_path)
    before = contents(tmp_path)
    assert len(renderer.asked) == 8  # one batch, filled up
    done: list[tuple[int, int]] = []
    assert (
        generate(Generation(SUITE, prompts, renderer), tmp_path, progress=lambda *counts: done.append(counts)) == first
    )
    assert len(renderer.asked) == 8
    assert done == [(5, 5)]
    assert contents(tmp_path) == before


def test_fewer_prompts_for_once_lose_no_sample(prompts, renderer, tmp_path) -> None:
    whole = generate(Generation(SUITE, prompts, renderer), tmp_path)
    few = replace(prompts, prompts=prompts.prompts[:2])
    assert (
        generate(Generation(SUITE, few, renderer), tmp_path) == whole[:2] == read_manifest(tmp_path / "manifest.jsonl")
    )
    (tmp_path / whole[4].file).write_bytes(b"changed meanwhile")
    asked = len(renderer.asked)
    assert generate(Generation(SUITE, prompts, renderer), tmp_path) == whole
    assert read_manifest(tmp_path / "others.jsonl") == []
    assert len(renderer.asked) == asked + 8  # of one that was changed, its batch


def test_a_sample_is_its_model_s_wherever_that_lies(prompts, make_renderer) -> None:
    here, there = make_renderer(), make_renderer()
    here.identity["path"], there.identity["path"] = "runs/a", "/home/a"
    keys = {Generation(SUITE, prompts, model).identity(prompts.prompts[0], 0) for model in (here, there)}
    assert len(keys) == 1


def test_another_model_of_the_same_name_destroys_no_sample(prompts, make_renderer, tmp_path) -> None:
    """Each model gets its own samples back, with its result. The user's files stay where they are."""
    first, second = make_renderer(), make_renderer(colour="red")
    second.identity["version"] = 2
    generate(Generation(SUITE, prompts, first), tmp_path)
    (tmp_path / "result.json").write_text("the first")
    (tmp_path / "notes.txt").write_text("mine")
    before = contents(tmp_path)
    generate(Generation(SUITE, prompts, second), tmp_path)
    (earlier,) = (tmp_path / "earlier").iterdir()
    assert contents(earlier) | {"notes.txt": b"mine"} == before
    generate(Generation(SUITE, prompts, first), tmp_path)
    assert before.items() <= contents(tmp_path).items()
    generate(Generation(SUITE, prompts, second), tmp_path)
    assert len(first.asked) == len(second.asked) == 8


def test_other_prompts_with_the_same_ids_destroy_no_sample(prompts, renderer, tmp_path) -> None:
    """Every file of the user's own prompts has a p001."""
    texts = [replace(prompt, text=prompts.prompts[i - 1].text) for i, prompt in enumerate(prompts.prompts)]
    for asked in prompts, replace(prompts, prompts=texts, sha256="1" * 64), prompts:
        generate(Generation(SUITE, asked, renderer), tmp_path)
    assert len(renderer.asked) == 2 * 8


@pytest.mark.parametrize(("change", "calls"), [({}, 32 + 8), ({"colour": "red"}, 8 + 2 * 8 + 56)])
def test_a_users_module_resumes_after_a_check_of_a_few_whole_batches(change, calls, make_renderer, tmp_path) -> None:
    """The first batch states its colours, so it is the same. The next is made twice, to rule out noise."""
    prompts = load_prompts(SUITE, "sprites", limit=56)
    interrupted, resumed = make_renderer(frames=2), make_renderer(frames=2, **change)
    interrupted.fail_after = 48
    with pytest.raises(KeyboardInterrupt):
        generate(Generation(SUITE, prompts, interrupted, has_user_code=True), tmp_path)
    assert len(generate(Generation(SUITE, prompts, resumed, has_user_code=True), tmp_path)) == 56
    assert len(resumed.asked) == calls


def test_samples_of_another_batch_size_are_made_again_and_never_mixed(prompts, make_renderer, tmp_path) -> None:
    model = make_renderer()
    model.fail_after = 2
    with pytest.raises(KeyboardInterrupt):
        generate(Generation(SUITE, prompts, model, batch_size=2), tmp_path)
    model.fail_after = None
    samples = generate(Generation(SUITE, prompts, model, batch_size=1), tmp_path)
    assert model.asked[2:] == [(p.text, seed) for p in prompts.prompts for seed in SUITE.seeds_of(p)]
    assert read_manifest(tmp_path / "manifest.jsonl") == samples
    assert json.loads((tmp_path / "generation.json").read_text())["media"]["batch_size"] == 1


@pytest.mark.integration
def test_the_text_encoder_comes_to_the_device_once(prompts, tmp_path, monkeypatch) -> None:
    """Not for each batch: it can be as large as the transformer."""
    folder, moves = wan(tmp_path / "wan"), recorded_moves(monkeypatch)
    with card(1e9):
        model = load_model(str(folder), steps=1, compute=Compute(device="cuda"))
        generate(Generation(SUITE, prompts, model, batch_size=2, codec=LOSSLESS), tmp_path / "out")
    assert [where for net, where in moves if net is model.teacher.pipeline.text_encoder] == ["cuda", "cpu"]


def test_a_half_written_sample_is_made_again(prompts, renderer, tmp_path) -> None:
    samples = generate(Generation(SUITE, prompts, renderer, batch_size=1), tmp_path)
    whole = contents(tmp_path)
    cut, gone = (tmp_path / samples[1].file, tmp_path / samples[3].file)
    damaged = cut.read_bytes()[:-7]
    cut.write_bytes(damaged)
    gone.rename(gone.with_name(f".{gone.stem}.part1234.mp4"))  # killed before the rename
    generate(Generation(SUITE, prompts, renderer, batch_size=1), tmp_path)
    assert renderer.asked[5:] == [(samples[i].prompt, samples[i].seed) for i in (1, 3)]
    assert contents(tmp_path) == whole | {f"{samples[1].file}.earlier": damaged}


def test_a_manifest_line_cut_short_is_made_again(prompts, renderer, tmp_path) -> None:
    generate(Generation(SUITE, prompts, renderer), tmp_path)
    whole = contents(tmp_path)
    manifest = tmp_path / "manifest.jsonl"
    manifest.write_bytes(manifest.read_bytes()[:-20])
    generate(Generation(SUITE, prompts, renderer), tmp_path)
    assert len(renderer.asked) == 16  # its batch, of which the others are kept
    assert contents(tmp_path) == whole


@pytest.fixture
def make_mixing(make_renderer):
    """A model whose pixels depend on what shares their batch, as a network's last digits do."""

    class Mixing(make_renderer):
        def generate(self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None) -> np.ndarray:
            return super().generate(prompts, seeds, frames) // 2 + np.uint8(sum(seeds))

    return Mixing


def test_killed_resumed_and_shared_out_a_batch_is_the_same_batch(prompts, make_mixing, tmp_path) -> None:
    generate(Generation(SUITE, prompts, make_mixing(), batch_size=2, codec=LOSSLESS), tmp_path / "whole")
    whole = contents(tmp_path / "whole")
    model = make_mixing()
    model.fail_after = 4
    with pytest.raises(KeyboardInterrupt):
        generate(Generation(SUITE, prompts, model, batch_size=2, codec=LOSSLESS), tmp_path / "killed")
    (tmp_path / "killed" / "media" / "m002-2.mkv").unlink()
    samples = run_together(prompts, [make_mixing(), make_mixing()], tmp_path / "killed", 2, LOSSLESS)
    assert contents(tmp_path / "killed") == whole
    assert [s.id for s in samples[0]] == [p.id for p in prompts.prompts]
    models = [make_mixing() for _ in range(3)]
    run_together(prompts, models, tmp_path / "shared", 2, LOSSLESS)
    assert contents(tmp_path / "shared") == whole
    assert [len(model.asked) for model in models] == [2, 2, 2]  # the last one filled up


def run_together(
    prompts: PromptSet, models: Sequence[Model], out: Path, batch_size: int = 2, codec: Codec = CODEC
) -> list[list[Sample]]:
    """Several processes' generate() as threads with a barrier; what each returns. They take turns, each at work until
    it waits: an autoencoder keeps its state."""
    barrier, turn = threading.Barrier(len(models), timeout=600), threading.Lock()

    def wait() -> None:
        turn.release()
        try:
            barrier.wait()
        finally:
            turn.acquire()

    def share(rank: int, model: Model) -> list[Sample]:
        with turn:
            shard = Shard(rank, len(models), wait)
            return generate(Generation(SUITE, prompts, model, batch_size=batch_size, codec=codec), out, shard=shard)

    with ThreadPoolExecutor(len(models)) as pool:
        jobs = [pool.submit(share, rank, model) for rank, model in enumerate(models)]
        return [job.result() for job in jobs]


def test_a_rank_with_another_model_is_refused_before_it_generates(prompts, renderer, tmp_path) -> None:
    """Rank 0 would reject its samples at the end, hours later."""
    generate(Generation(SUITE, replace(prompts, prompts=prompts.prompts[:1]), renderer), tmp_path)
    renderer.identity, asked = renderer.identity | {"sha256": "of other weights"}, len(renderer.asked)
    with pytest.raises(UserError, match=r"rank 1 has another .* than rank 0: its sha256 differs"):
        generate(Generation(SUITE, prompts, renderer, batch_size=1), tmp_path, shard=Shard(1, 2))
    with pytest.raises(UserError, match=r"rank 1 does not see .*do not share one folder"):
        generate(Generation(SUITE, prompts, renderer, batch_size=1), tmp_path / "elsewhere", shard=Shard(1, 2))
    assert len(renderer.asked) == asked


def test_lossless_is_another_sample_and_exact(prompts, renderer, tmp_path) -> None:
    lossy = generate(Generation(SUITE, prompts, renderer), tmp_path)
    exact = generate(Generation(SUITE, prompts, renderer, codec=LOSSLESS), tmp_path)
    assert len(renderer.asked) == 16
    assert not {s.identity for s in lossy} & {s.identity for s in exact}
    for sample in exact:
        made = renderer.generate([sample.prompt], [sample.seed], None)[0]
        read = read_video(tmp_path / sample.file)
        np.testing.assert_array_equal(read.frames, made)
        assert read.fps == 8
    recorded = json.loads((tmp_path / "generation.json").read_text())["media"]["video"]
    assert recorded == {"codec": "ffv1", "pix_fmt": "bgr0", "threads": 1}


def test_another_model_or_prompt_is_another_sample(prompts, renderer, tmp_path) -> None:
    generate(Generation(SUITE, prompts, renderer, batch_size=1), tmp_path)
    renderer.identity = renderer.identity | {"version": 2}
    samples = generate(Generation(SUITE, prompts, renderer, batch_size=1), tmp_path)
    assert len(renderer.asked) == 10
    changed = replace(prompts.prompts[0], text=prompts.prompts[1].text)
    generate(
        Generation(SUITE, replace(prompts, prompts=(changed, *prompts.prompts[1:])), renderer, batch_size=1), tmp_path
    )
    assert len(renderer.asked) == 11
    assert len({s.identity for s in samples}) == 5


def test_a_folder_that_cannot_be_written_is_one_clear_line(prompts, renderer, tmp_path) -> None:
    (tmp_path / "file").write_text("in the way")
    with pytest.raises(UserError, match="cannot write"):
        generate(Generation(SUITE, prompts, renderer), tmp_path / "file" / "out")
    assert not renderer.asked


@pytest.mark.integration
def test_samples_are_made_again_for_another_configuration_but_not_after_an_upgrade(prompts, tmp_path) -> None:
    folder, out = wan(tmp_path / "wan"), tmp_path / "out"

    def generation() -> Generation:
        return Generation(SUITE, replace(prompts, prompts=prompts.prompts[:1]), load_model(str(folder), 1), 1)

    def write_as_an_earlier_version() -> None:
        now = generation()
        earlier = {key: value for key, value in now.model.identity.items() if key != CONFIGURATION}
        identity = now.identity(*now.samples()[0], earlier)
        (sample,) = read_manifest(out / "manifest.jsonl")
        (out / "manifest.jsonl").write_text(manifest_line(replace(sample, identity=identity)))

    (first,) = generate(generation(), out)
    written = (out / first.file).stat().st_mtime_ns
    write_as_an_earlier_version()
    assert generate(generation(), out) == [first]
    assert (out / first.file).stat().st_mtime_ns == written

    config = folder / "transformer" / "config.json"
    config.write_text(json.dumps(json.loads(config.read_text()) | {"eps": 0.5}))
    assert generate(generation(), out)[0].sha256 != first.sha256

    write_as_an_earlier_version()
    settings = json.loads((folder / "pdmd.json").read_text())
    (folder / "pdmd.json").write_text(json.dumps(settings | {"height": 2 * settings["height"]}))
    assert read_video(out / generate(generation(), out)[0].file).frames.shape[1] == 2 * settings["height"]
