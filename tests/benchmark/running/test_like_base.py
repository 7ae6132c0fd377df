"""What is compared chooses the estimators, whatever weights a machine has in its caches."""

import shlex
import shutil
from collections.abc import Callable
from itertools import product
from pathlib import Path

import numpy as np
import pytest
import torch

import pdmd
from pdmd.benchmark.features import raft, weights, weights_sources
from pdmd.benchmark.features.known_weights import weights_of
from pdmd.benchmark.results.schema import load
from pdmd.benchmark.run import Request, run_suite
from pdmd.benchmark.suites import get_suite
from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from tests.support.renderer import Renderer

DIS, RAFT = "dis-1", "raft_large"
LACKS_RAFT = "measured with RAFT-large .* --weights raft=PATH"


@pytest.fixture
def cached(monkeypatch, random_weights, tmp_path) -> Callable[..., None]:
    """A function that leaves the weights of just these networks in the caches. RAFT finds no flow, at once."""
    files = {"raft": random_weights("raft"), "lpips_trunk": random_weights("alexnet")}
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(weights, "download", lambda name, _: pytest.fail(f"{name} was downloaded"))

    def no_flow(self, frames, interval=1):
        for before, _ in zip(clip := list(frames), clip[1:], strict=False):
            yield raft.PairFlow(*[np.zeros((*before.shape[:2], 2), np.float32)] * 2)

    monkeypatch.setattr(raft.Raft, "pairs", no_flow)

    def keep(*names: str) -> None:
        by_title = {weights.SOURCES[name].name: files[name] for name in names}
        monkeypatch.setattr(weights, "_cached", lambda source: by_title.get(source.name))

    return keep


def bench(model: Renderer, out: str, suite: str = "motion", **settings: object) -> Path:
    """Returns the folder of the model's result."""
    pdmd.bench(suite, [model], out=out, limit=2, batch_size=2, quiet=True, **settings)
    return Path(out, model.name)


def flow_in(result: Path) -> str:
    return load(result if result.is_file() else result / "result.json").provenance["flow"]["name"]


def clips_of(result: Path, folder: str) -> Path:
    return shutil.copytree(result, Path(folder), ignore=shutil.ignore_patterns("result.json", "*.csv", "report.*"))


@pytest.mark.integration
def test_each_case_has_equal_estimators_or_an_early_refusal_with_a_remedy(cached) -> None:
    """A base by DIS or RAFT, stored or as a folder; with and without weights, which cannot be downloaded."""
    cached("raft")
    bases = {DIS: bench(Renderer("base", 2), "by-dis"), RAFT: bench(Renderer("base", 2), "by-raft", flow="raft")}
    folder, student_folder = clips_of(bases[DIS], "base"), clips_of(bases[DIS], "student")

    for case, (stored, has_weights) in enumerate(product([DIS, RAFT, None], [True, False])):
        cached(*["raft"] * has_weights)
        expected = stored or DIS
        student, base = Renderer("model", 2), bases.get(stored, folder)
        settings = {"base": base, "media": None if stored else folder}
        if expected == RAFT and not has_weights:
            with pytest.raises(UserError, match=LACKS_RAFT):
                bench(student, f"refused{case}", **settings)
            with pytest.raises(UserError, match=LACKS_RAFT):
                pdmd.compare(base, student_folder, out=f"refused{case}", quiet=True)
            assert not student.asked
            assert not Path(f"refused{case}").exists()
            continue
        assert flow_in(bench(student, f"bench{case}", **settings)) == expected
        assert Path(f"bench{case}/report.md").exists()  # it needs comparable results
        comparison = pdmd.compare(base, student_folder, out=f"compare{case}", quiet=True)
        assert [flow_in(comparison.results.base.path), flow_in(comparison.results.student.path)] == [expected] * 2
        assert not comparison.failed


@pytest.mark.integration
def test_a_result_by_another_estimator_is_measured_again_or_the_refusal_says_how(cached, cli, refused) -> None:
    cached("raft")
    by_dis, by_raft = bench(Renderer("a", 2), "out", flow=DIS), bench(Renderer("b", 2), "out", flow="raft")
    for base, student, flow in (by_dis, by_raft, DIS), (by_raft, by_dis, RAFT):
        assert flow_in(pdmd.compare(base, student, quiet=True).results.student.path) == flow
    assert [flow_in(by_dis), flow_in(by_raft)] == [DIS, RAFT]

    cached()
    with pytest.raises(UserError, match=LACKS_RAFT):
        pdmd.compare(by_raft, by_dis, quiet=True)
    assert cli("compare", by_raft, by_dis, "--flow", DIS, "--out", "back") == 0
    assert flow_in(Path("back", DIS, "b")) == DIS

    cached("raft")
    (by_dis / "media").rename("away")
    command = refused("compare", by_raft, by_dis).partition("put its clips back, and compare the result of: pdmd ")[2]
    Path("away").rename(by_dis / "media")
    assert cli(*shlex.split(command)) == 0
    assert cli("compare", by_raft, "out/RAFT/a") == 0


@pytest.mark.integration
def test_a_run_that_could_not_be_compared_with_its_base_by_raft_makes_no_sample(cached, random_weights) -> None:
    cached("raft")
    base, student = bench(Renderer("base", 2), "out", flow="raft"), Renderer(frames=2)
    torch.save({name: 2 * tensor for name, tensor in torch.load(random_weights("raft")).items()}, "other.pth")
    with pytest.raises(UserError, match=r"other RAFT-large weights than other\.pth; .* --weights raft=PATH"):
        bench(student, "new", base=base, weights={"raft": "other.pth"})
    with pytest.raises(UserError, match="measured by RAFT; leave out --flow dis-1"):
        bench(student, "new", base=base, flow=DIS)
    cached()
    with pytest.raises(UserError, match=LACKS_RAFT):
        run_suite(Request(get_suite("motion"), [student], Path("out"), limit=2, base="base"))
    assert not student.asked


@pytest.mark.integration
def test_an_equal_student_does_not_fail_for_want_of_the_weights_of_lpips(cached, random_weights) -> None:
    own = {"lpips_trunk": random_weights("alexnet")}
    base, student = bench(Renderer("base"), "out", "diversity", seeds=2, weights=own), Renderer()
    cached()
    with pytest.raises(UserError, match=r"measured with AlexNet .* --without lpips$"):
        bench(student, "out", "diversity", seeds=2, base=base)
    assert not student.asked
    Path("own.toml").write_text("[gate.lpips]\nenabled = false\n")
    without_lpips = bench(student, "out", "diversity", seeds=2, base=base, gates="own.toml")
    with pytest.raises(UserError, match="measured with AlexNet"):
        pdmd.compare(base, without_lpips, quiet=True)
    cached("lpips_trunk")
    comparison = pdmd.compare(base, without_lpips, quiet=True)
    assert comparison.results.student.result.metric("lpips")
    assert not comparison.failed


def test_published_files_of_one_training_are_the_same_weights() -> None:
    of_meta, of_timm, smaller = {"sha256": "8aa4cbdd00"}, {"sha256": "45172f2000"}, {"sha256": "08c6048300"}
    assert weights_of(of_meta) == weights_of(of_timm) != weights_of(smaller)
    assert weights_of({"sha256": "a", "training": "C_T_V1"}) == weights_of({"sha256": "b", "training": "C_T_V1"})
    unknown = [{"sha256": sha256, "training": "unrecognised"} for sha256 in "ab"]
    assert weights_of(unknown[0]) != weights_of(unknown[1])


def test_compare_refuses_a_flow_that_it_would_not_use(refused) -> None:
    assert "leave out --flow" in refused("compare", "a.mp4", "b.mp4", "--flow", DIS)
    assert "no flow 'dis-0'" in refused("compare", "a", "b", "--flow", "dis-0")


def test_a_model_hears_at_its_start_which_networks_cannot_be_had(usual_networks, tmp_path, capfd) -> None:
    def stop_at_once(prompt: str, seed: int) -> np.ndarray:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        pdmd.bench("diversity", [stop_at_once], out=tmp_path, limit=1)
    errors = capfd.readouterr().err
    assert all(f"--without {metric}" in errors for metric in ("dinov3_similarity", "lpips", "content"))


def test_both_published_files_of_vgg_are_the_same_weights() -> None:
    of_torchvision, of_timm, alexnet = {"sha256": "397923af00"}, {"sha256": "57b0269100"}, {"sha256": "7be5be7900"}
    assert weights_of(of_torchvision) == weights_of(of_timm) != weights_of(alexnet)


@pytest.mark.integration
def test_a_base_that_vgg_has_measured_asks_for_vgg(cached, random_weights, monkeypatch) -> None:
    """The values of AlexNet are not comparable. Either copy of VGG-16 will do."""
    first, second = random_weights("vgg16"), Path("copy.pth")
    torch.save(torch.load(first) | {"head.fc.bias": torch.zeros(3)}, second)
    for file in first, second:
        monkeypatch.setitem(weights_sources.RELEASED_TRUNKS, sha256(file)[:8], "vgg")
    base = bench(Renderer("base"), "out", "diversity", seeds=2, weights={"lpips_trunk": first})
    with pytest.raises(UserError, match="cannot fetch the VGG-16"):
        bench(Renderer(), "out", "diversity", seeds=2, base=base)
    student = bench(Renderer(), "out", "diversity", seeds=2, base=base, weights={"lpips_trunk": second})
    assert "lpips" in [change.metric for change in pdmd.compare(base, student, quiet=True).changes]


@pytest.mark.integration
def test_a_baseline_of_the_same_model_is_called_by_its_folder(cached) -> None:
    """In CI both sides have one name, and "mine against mine" would say nothing."""
    student = bench(Renderer("mine", 2), "out")
    shutil.copytree(student, "baseline")
    assert pdmd.compare("baseline", student, quiet=True).summary[0].startswith("motion: mine against baseline: ")
