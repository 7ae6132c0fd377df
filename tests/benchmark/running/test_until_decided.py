"""`pdmd bench --until-decided` has to save samples without changing them, and every reader has to give its verdict."""

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import pdmd
from pdmd.benchmark import score
from pdmd.benchmark.commands.benching import rows as models
from pdmd.benchmark.compare.accept import accept
from pdmd.benchmark.generating.shard import own_shard
from pdmd.benchmark.judge import for_round
from pdmd.benchmark.judging.checks import FAILED, PASSED, UNDECIDED
from pdmd.benchmark.judging.counts.count_rules import decide_artefacts
from pdmd.benchmark.judging.counts.majority import decide_majority
from pdmd.benchmark.judging.counts.paired_counts import PairedCounts
from pdmd.benchmark.judging.gate_files import NON_INFERIOR, Gate, Gates
from pdmd.benchmark.judging.gates import decide
from pdmd.benchmark.judging.paired_values import PairedValues
from pdmd.benchmark.render.history.points import histories
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.run import run_suite
from pdmd.benchmark.running.request import Request
from pdmd.benchmark.samples.rounds import Round, ids_in, rounds_of
from pdmd.benchmark.suites import DIVERSITY, MOTION, load_prompts
from pdmd.errors import UserError
from pdmd.io.prompt_files.prompt_set import parse_prompts
from tests.support.forks import DONE, Process, train_together
from tests.support.renderer import Renderer
from tests.support.simulation.card import card

PROMPTS = 40  # rounds of 16, 32 and 40
GATES = Gates("test", (), allow=())
EARLY = for_round(GATES, Round(32, 220))


@pytest.mark.parametrize(
    ("planned", "sizes"), [(220, [16, 32, 64, 128, 220]), (32, [16, 32]), (21, [16, 21]), (16, [16]), (3, [3])]
)
def test_early_rounds_leave_the_last_one_its_whole_error_rate(planned, sizes) -> None:
    rounds = rounds_of(planned)
    assert [round.prompts for round in rounds] == sizes
    *early, last = rounds
    assert last.error_share == 1
    assert sum(round.error_share for round in early) <= 0.2  # one point of 5 %


@pytest.mark.parametrize(("suite", "batch_size", "slices"), [(MOTION, 8, 4), (MOTION, 1, 32), (DIVERSITY, 8, 32)])
def test_rounds_spread_over_a_users_file_in_whole_batches(suite, batch_size, slices) -> None:
    prompts = parse_prompts("".join(f"prompt {n}\n" for n in range(192)).encode(), "own.txt", "open", version=0)
    first, second = (ids_in(round, prompts, suite, batch_size) for round in rounds_of(192)[:2])
    numbers = [prompt.number for prompt in prompts.prompts if prompt.id in second]
    assert first < second
    assert len({number // (32 // slices) for number in numbers}) == slices
    assert {number // 48 for number in numbers} == {0, 1, 2, 3}


def test_rounds_take_a_suites_own_prompts_in_order() -> None:
    prompts = load_prompts(MOTION, "open")
    assert ids_in(Round(16, 220), prompts, MOTION, 8) == {prompt.id for prompt in prompts.prompts[:16]}


@pytest.mark.parametrize(
    ("name", "count", "n", "early", "whole"),
    [
        ("flicker", 1, 128, PASSED, PASSED),
        ("flicker", 9, 128, UNDECIDED, FAILED),
        ("flicker", 16, 32, FAILED, FAILED),
    ],
)
def test_an_early_round_fails_a_count_only_if_it_is_sure(name, count, n, early, whole) -> None:
    counts = {name: PairedCounts(np.zeros(n, bool), np.arange(n) < count, np.arange(n), np.arange(n))}
    assert (decide_artefacts(EARLY, counts), decide_artefacts(GATES, counts)) == ({name: early}, {name: whole})


def test_a_narrow_majority_does_not_end_a_run() -> None:
    statuses = [decide_majority(np.arange(32) < damaged, EARLY) for damaged in (2, 15, 18, 30)]
    assert statuses == [PASSED, PASSED, UNDECIDED, FAILED]


def test_an_undecided_non_inferior_gate_fails_only_in_the_last_round() -> None:
    values = {"fidelity": PairedValues("fidelity", "higher", np.full(32, 0.5), np.resize([0.1, 0.9], 32))}
    gates = replace(GATES, gates=(Gate("fidelity", 0.02, NON_INFERIOR),))
    statuses = [decide(for_round(gates, Round(32, planned)), values, {})[0].status for planned in (220, 32)]
    assert statuses == [UNDECIDED, FAILED]


class Ruining(Renderer):
    """Every `period`-th clip is black."""

    def __init__(self, name: str, period: int) -> None:
        super().__init__(name)
        self.period, self.identity = period, {"kind": "renderer", "period": period}

    def generate(self, prompts, seeds, frames, images=None) -> np.ndarray:
        clips = super().generate(prompts, seeds, frames)
        clips[np.array(seeds) % self.period == self.period - 1] = 0
        return clips


def bench(out: Path, *renderers: Renderer, **settings: object) -> list[Path]:
    settings = {"limit": PROMPTS, "quiet": True, "reports": False, "until_decided": True} | settings
    return pdmd.bench("motion", renderers, out, **settings)


def checksums(folder: Path) -> dict[str, str]:
    rows = map(json.loads, (folder / "manifest.jsonl").read_text().splitlines())
    return {row["file"]: row["sha256"] for row in rows}


@pytest.fixture(scope="module")
def whole(tmp_path_factory) -> Path:
    """The folder of a whole run, beside the baseline that was made of it."""
    (result,) = bench(tmp_path_factory.mktemp("whole"), Renderer(), until_decided=False)
    accept(result.parents[1] / "baseline", result, "first")
    return result.parent


@pytest.fixture(scope="module")
def baseline(whole) -> Path:
    return whole.with_name("baseline")


@pytest.mark.integration
def test_an_unchanged_model_passes_only_after_all_prompts(baseline, tmp_path) -> None:
    model = Renderer()
    (result,) = bench(tmp_path, model, base=baseline)
    assert len(model.asked) == PROMPTS
    assert load(result).provenance["stopped"]["verdict"] == PASSED


@pytest.mark.integration
def test_a_broken_model_fails_after_16_prompts_in_every_format(baseline, tmp_path, cli, capsys) -> None:
    model, verdict = Ruining("renderer", 1), "FAILED after 16 of 40 prompts"
    (result,) = bench(tmp_path, model, base=baseline, reports=True)
    assert len(model.asked) == 16
    files = {"--markdown": "c.md", "--html": "c.html", "--json": "c.json", "--junit": "c.xml"}
    assert cli("compare", baseline, result, *(word for option in files.items() for word in option)) == 1
    assert verdict in capsys.readouterr().out
    for name in "c.md", "c.html", "c.json", "report.md", "report.html":
        assert verdict in (tmp_path / name).read_text(), name
    for name in "c.xml", "renderer/report.md", "renderer/report.html":
        assert "after 16 of 40 prompts" in (tmp_path / name).read_text(), name

    with pytest.raises(UserError, match="a baseline needs all"):
        accept(tmp_path / "new", result, "no")
    with pytest.raises(UserError, match=r"the base .* stopped after 16 of 40"):
        pdmd.compare(result, baseline)
    assert len(histories([baseline, result])["motion"]) == 1
    assert "is left out" in capsys.readouterr().err
    assert pdmd.compare(result, result, same_seed=True).caveats


@pytest.mark.integration
def test_an_interrupted_run_continues_and_equals_a_whole_run(baseline, whole, tmp_path, monkeypatch):
    measured, score_clip = [], score.score_clip
    monkeypatch.setenv("PDMD_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(score, "score_clip", lambda *args: measured.append(args[3][0].id) or score_clip(*args))
    model = Renderer()
    model.fail_after = 24
    with pytest.raises(KeyboardInterrupt):
        bench(tmp_path, model, base=baseline)
    with pytest.raises(UserError, match="stopped after 16 of 40 prompts, which do not decide"):
        pdmd.compare(baseline, tmp_path / "renderer")

    model.fail_after = None
    (result,) = bench(tmp_path, model, base=baseline)
    assert "passed after all 40 prompts" in str(pdmd.compare(baseline, result))
    assert len(model.asked) == PROMPTS + 24  # an object of the user's has to show that it still makes those samples
    assert len(measured) == PROMPTS
    bench(tmp_path, model, until_decided=False)
    assert checksums(result.parent) == checksums(whole)
    assert load(result).generation == load(whole / "result.json").generation


@pytest.mark.integration
def test_rounds_say_that_they_replace_a_whole_result(baseline, tmp_path, capsys) -> None:
    request = Request(MOTION, [Ruining("broken", 1)], tmp_path, limit=PROMPTS, quiet=True, reports=False)
    run_suite(request)
    run_suite(replace(request, stored_base=baseline / "result.json", until_decided=True))
    assert "has a result of all 40 prompts, which the rounds replace" in capsys.readouterr().err


@pytest.mark.integration
def test_each_student_stops_by_itself_and_a_sampled_base_goes_as_far_as_needed(whole, tmp_path) -> None:
    base, broken = Renderer(), Ruining("broken", 1)
    bench(tmp_path, base, broken)
    assert (len(base.asked), len(broken.asked)) == (16, 16)

    results = bench(tmp_path, base, broken, Ruining("ninth", 9))
    assert [load(result).expected for result in results] == [PROMPTS, 16, PROMPTS]
    assert "FAILED after 16 of 40 prompts" in str(pdmd.compare(*results[:2]))

    bench(tmp_path, base, broken)  # the result of "ninth" still needs all of the base
    assert load(results[0]).expected == len(base.asked) == PROMPTS


@pytest.mark.integration
def test_two_ranks_stop_together(baseline, whole, tmp_path) -> None:
    def work() -> None:
        bench(tmp_path, Renderer(), base=baseline, shard=own_shard())

    assert Process(lambda: train_together(2, work)).end() == DONE
    assert checksums(tmp_path / "renderer") == checksums(whole)


@pytest.mark.integration
def test_a_run_that_cannot_be_judged_is_refused_before_any_sample(baseline, tmp_path) -> None:
    other_suite, unknown_metric = tmp_path / "suite.toml", tmp_path / "metric.toml"
    other_suite.write_text('suite = "diversity"\n[gate.lpips]\nmargin = 0.1\n')
    unknown_metric.write_text("[gate.words_right]\nmargin = 0.1\n")
    refusals = {
        "needs a model to judge against": {},
        "there is no such baseline": {"base": tmp_path / "absent"},
        "number of prompts differs, 40 .* 36 .*--until-decided": {"base": baseline, "limit": 36},
        "are for the suite 'diversity'": {"base": baseline, "gates": other_suite},
        "there is a gate for 'words_right'": {"base": baseline, "gates": unknown_metric},
    }
    for message, settings in refusals.items():
        model = Renderer()
        with pytest.raises(UserError, match=message):
            bench(tmp_path / "out", model, **settings)
        assert not model.asked


@pytest.mark.long
@pytest.mark.parametrize(("card_bytes", "loads_in_rounds"), [(80e9, 0), (8e9, 1)])
def test_a_model_stays_on_a_gpu_that_has_room_for_the_metrics(cli, monkeypatch, card_bytes, loads_in_rounds) -> None:
    """Loading a large model takes minutes."""
    loads, load_row = [], models._load
    monkeypatch.setattr(models, "_load", lambda *args: loads.append(args) or load_row(*args))
    command = "bench", "--model", "sprites", "--steps", 1, "--limit", 17, "--device", "cuda", "--quiet"
    with card(card_bytes):
        assert cli(*command, "--out", "whole") == 0
        loads_of_a_whole_run = len(loads)
        assert cli(*command, "--base", "whole/sprites", "--until-decided", "--report-only") == 0
    assert len(loads) == 2 * loads_of_a_whole_run + loads_in_rounds
