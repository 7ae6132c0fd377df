"""The cache of scores, and that of DINOv2's embeddings, which is the same class."""

import os
import shutil
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from pdmd.benchmark.features import estimators
from pdmd.benchmark.features.optional import NetworkError
from pdmd.benchmark.results import provenance
from pdmd.benchmark.running.load_user_metrics import load_metrics
from pdmd.benchmark.samples.manifest import Sample
from pdmd.benchmark.samples.sample_folder import SampleFolder
from pdmd.benchmark.score import score
from pdmd.benchmark.scoring import cache
from pdmd.benchmark.scoring.items import Item, PromptScore
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import Suite
from pdmd.media import LOSSLESS, write_png, write_video
from pdmd.sprites import reader
from tests.support.fingerprints import Network, fingerprint_suite, image_folder, measured_values, new_networks, picture


@pytest.fixture
def use_cache(tmp_path, monkeypatch):
    """A function that switches to the cache of this name. The test begins with the cache "warm"."""

    def use(name: str) -> None:
        monkeypatch.setenv("PDMD_CACHE", str(tmp_path / name))

    use("warm")
    return use


@dataclass(frozen=True)
class Inputs:
    """What the scores of one prompt with two samples depend on."""

    as_clips: bool = False
    frames: int = 1
    fps: int = 8
    last_pixel: int = 0
    prompt: str = "a red circle"
    first_frame: str = ""
    measured_size: tuple[int, int] | None = None
    samples: int = 2
    expected_seeds: int = 2
    allows_clips: bool = False
    domain: str = "open"
    metric_version: int = 1
    judge: int = 0
    comparer: int = 0
    raft: int = 0
    dinov2: int = 0


def write_samples(inputs: Inputs, folder: Path) -> SampleFolder:
    samples = []
    for seed in range(inputs.samples):
        frames = np.stack([picture(10 * seed + frame, 64, 64) for frame in range(inputs.frames)])
        frames[inputs.frames // 2, -1, -1] = inputs.last_pixel * seed
        samples.append(Sample("p", inputs.prompt, seed, f"{seed}.png" if inputs.frames == 1 else f"{seed}.mkv"))
        if inputs.frames == 1:
            write_png(folder / samples[-1].file, frames[0])
        else:
            write_video(folder / samples[-1].file, frames, inputs.fps, LOSSLESS)
    return SampleFolder(
        folder, "fingerprints", "model", inputs.domain, samples, 1, inputs.expected_seeds, inputs.allows_clips,
        record={"first_frames": {"of": {"p": {"image": inputs.first_frame}}}},
        sizes={sample.file: inputs.measured_size for sample in samples if inputs.measured_size},
    )  # fmt: skip


IMAGES, CLIPS = Inputs(), Inputs(as_clips=True, frames=3)
SMALLER = replace(IMAGES, measured_size=(32, 48))
OF_SEVERAL_FRAMES = replace(IMAGES, frames=3, allows_clips=True)
#: The inputs that fill the cache, and the one input that changes afterwards.
CHANGES = [
    (IMAGES, {"last_pixel": 1}),
    (IMAGES, {"prompt": "a red circle."}),
    (IMAGES, {"prompt": "A red circle"}),
    (IMAGES, {"measured_size": (32, 48)}),
    (SMALLER, {"measured_size": (48, 32)}),
    (IMAGES, {"samples": 3}),
    (IMAGES, {"expected_seeds": 3}),
    (IMAGES, {"domain": "sprites"}),
    (IMAGES, {"metric_version": 2}),
    (IMAGES, {"judge": 1}),
    (IMAGES, {"comparer": 1}),
    (IMAGES, {"dinov2": 1}),
    (OF_SEVERAL_FRAMES, {"allows_clips": False}),
    (OF_SEVERAL_FRAMES, {"as_clips": True}),
    (CLIPS, {"last_pixel": 1}),
    (CLIPS, {"fps": 9}),
    (CLIPS, {"prompt": "a red circle."}),
    (CLIPS, {"first_frame": "on sand"}),
    (CLIPS, {"measured_size": (32, 48)}),
    (CLIPS, {"raft": 1}),
]


@pytest.mark.parametrize(("first", "change"), CHANGES, ids=[str(change) for _, change in CHANGES])
def test_a_warm_cache_gives_the_scores_of_an_empty_one(first, change, tmp_path, monkeypatch, use_cache):
    """Otherwise a result has the numbers of other files, other prompts or other networks."""

    def measure(inputs: Inputs) -> dict:
        suite = fingerprint_suite(monkeypatch, inputs.as_clips, inputs.metric_version)
        networks = {name: Network(getattr(inputs, name)) for name in new_networks()}
        return measured_values(score(write_samples(inputs, tmp_path / "samples"), Scorer(suite, networks, "again")))

    before, warm = measure(first), measure(replace(first, **change))
    use_cache("empty")
    assert warm == measure(replace(first, **change)) != before


@pytest.mark.parametrize("inputs", [IMAGES, CLIPS], ids=["images", "clips"])
def test_a_copy_under_other_ids_gets_all_its_scores_from_the_cache(inputs, tmp_path, monkeypatch, use_cache):
    """All that was measured comes back, but the ids and the names of the files are the copy's own."""
    suite = fingerprint_suite(monkeypatch, inputs.as_clips)
    networks = new_networks()
    folder = write_samples(inputs, tmp_path / "samples")
    score(folder, Scorer(suite, networks, "again"))
    shutil.copytree(folder.path, tmp_path / "copy" / "media")
    renamed = [replace(sample, id="q", file=f"media/{sample.file}", why="by name") for sample in folder.samples]
    copy = replace(folder, path=tmp_path / "copy", samples=renamed)

    unused = new_networks()
    warm = measured_values(score(copy, Scorer(suite, unused, "again")))
    assert [network.calls for network in unused.values()] == [0] * 4
    use_cache("empty")
    assert warm == measured_values(score(copy, Scorer(suite, networks, "again")))


def test_cached_and_new_scores_keep_their_order(tmp_path, monkeypatch, use_cache):
    """Only the prompts in between are measured, and the progress counts all of them."""
    suite, folder = fingerprint_suite(monkeypatch), image_folder(tmp_path / "images", prompts=5)
    known = [sample for sample in folder.samples if sample.id in ("p0", "p3")]
    score(replace(folder, samples=known), Scorer(suite, new_networks(), "again"))
    networks, progress = new_networks(), []
    warm = score(folder, Scorer(suite, networks, "again"), lambda *done: progress.append(done))
    assert networks["judge"].calls == 6
    assert (5, 10) in progress  # the second half is DINOv2's
    use_cache("empty")
    assert measured_values(warm) == measured_values(score(folder, Scorer(suite, new_networks(), "again")))


@pytest.mark.parametrize("inputs", [IMAGES, CLIPS], ids=["images", "clips"])
def test_a_failure_of_a_network_is_not_cached(inputs, tmp_path, monkeypatch, use_cache):
    """The next run may have the memory that this one lacked."""

    class Failing(Network):
        def judge(self, *inputs: object) -> float:
            raise NetworkError("too little memory")

    suite, folder = fingerprint_suite(monkeypatch, inputs.as_clips), write_samples(inputs, tmp_path / "samples")

    def measure(judge: Network) -> dict:
        return measured_values(score(folder, Scorer(suite, new_networks() | {"judge": judge}, "again")))

    failed, warm = measure(Failing()), measure(Network())
    use_cache("empty")
    assert warm == measure(Network()) != failed


def test_a_new_reader_of_a_test_world_reads_the_samples_again(tmp_path, monkeypatch, use_cache):
    """The cache also holds the factors that the reader has seen, whichever metrics the suite has."""
    folder = write_samples(replace(IMAGES, domain="sprites"), tmp_path / "samples")
    scorer, read, readings = Scorer(Suite("world", {}, ("fidelity",)), {}, "again"), reader.read, []
    monkeypatch.setattr(reader, "read", lambda frames: readings.append(frames) or read(frames))
    score(folder, scorer)
    score(folder, scorer)
    assert len(readings) == 2
    monkeypatch.setattr(type(folder.reader), "choices_name", "a later reader")
    score(folder, scorer)
    assert len(readings) == 4


def cached_or_measured(scores: cache.ScoreCache, folder: SampleFolder, measure) -> PromptScore:
    """The score of the folder's samples, which are one group."""
    cache_file = scores.place(folder, folder.samples)
    if cached := scores.load([cache_file], [folder.samples]):
        return cached[0]
    measured = measure(folder.samples)
    scores.store(cache_file, measured)
    return measured


def what_was_seen(folder: SampleFolder) -> list:
    """The cached score of a metric that notes all that it can see of its samples and of the program."""

    def note_inputs(samples: list[Sample]) -> PromptScore:
        items = []
        for sample in samples:
            inputs = [folder.suite, folder.domain, sample.seed, Path(sample.file).suffix, folder.sizes.get(sample.file)]
            program = [cache.STATISTICS_VERSION, provenance.packages()]
            items.append(replace(Item.of(sample), frames=1, facts={"seen": repr([inputs, program])}))
        return PromptScore(items)

    prompt = cached_or_measured(cache.ScoreCache({}), folder, note_inputs)
    return [item.facts for item in prompt.items]


@pytest.mark.parametrize(
    "change", ["suite", "domain", "seed", "suffix", "resized sample", "statistics", "av", "opencv", "pillow"]
)
def test_a_score_depends_on_how_its_files_are_read(change, tmp_path, monkeypatch, use_cache):
    """These inputs change a value only now and then: another decoder may round one pixel differently."""
    folder = replace(image_folder(tmp_path / "images", prompts=1), sizes={"0.png": (16, 24)})
    before, (first, second) = what_was_seen(folder), folder.samples
    shutil.copy(folder.path / "1.png", folder.path / "1.gif")
    changed_folders = {
        "suite": replace(folder, suite="another"),
        "domain": replace(folder, domain="none"),
        "seed": replace(folder, samples=[first, replace(second, seed=2)]),
        "suffix": replace(folder, samples=[first, replace(second, file="1.gif")]),
        "resized sample": replace(folder, sizes={"1.png": (16, 24)}),
    }
    if change in changed_folders:
        folder = changed_folders[change]
    elif change == "statistics":
        monkeypatch.setattr(cache, "STATISTICS_VERSION", cache.STATISTICS_VERSION + 1)
    else:
        (package,) = [name for name in provenance.packages() if name.partition("-")[0] == change]
        monkeypatch.setitem(provenance.packages(), package, "99.0")
    warm = what_was_seen(folder)
    use_cache("empty")
    assert warm == what_was_seen(folder) != before


USER_METRIC = """
from pathlib import Path

def level(sample):
    (weights,) = Path(__file__).parent.glob("*.safetensors")
    return 1 + int(weights.read_text()) + int(sample.path.with_name("label.txt").read_text())
"""


@pytest.mark.parametrize("change", ["code", "weights", "folder"])
def test_a_users_metric_is_measured_again_for_other_code_weights_or_folders(change, tmp_path, use_cache):
    """It may load weights that lie beside its file, and read labels that lie beside a sample."""
    code, weights = tmp_path / "mine.py", tmp_path / "mine.safetensors"
    code.write_text(USER_METRIC)
    weights.write_text("10")
    folder = image_folder(tmp_path / "images", prompts=1)
    (folder.path / "label.txt").write_text("100")

    def level() -> float:
        (metric,) = load_metrics([f"{code}:level"])
        scorer = Scorer(Suite("mine", {}, ()), {}, "again", user_metrics={"level": metric})
        return score(folder, scorer).prompts[0].values["level"]

    assert level() == 111
    if change == "code":
        code.write_text(USER_METRIC.replace("return 1", "return 1 + 1"))
    elif change == "weights":
        weights.write_text("11")
        os.utime(weights, (0, 0))  # a file system's clock may not have moved on yet
    else:
        folder = replace(folder, path=shutil.copytree(folder.path, tmp_path / "copy"))
        (folder.path / "label.txt").write_text("101")
    assert level() == 112


def test_scores_in_memory_are_not_changed_by_those_who_use_them(tmp_path, use_cache):
    """Ranks exchange such scores, and a scorer adds its own values and problems to what it gets."""
    folder, in_memory = image_folder(tmp_path / "images", prompts=1), {}

    def measure(samples: list[Sample]) -> PromptScore:
        return PromptScore([replace(Item.of(sample), frames=1) for sample in samples], {"value": 1.0})

    for _ in range(3):
        scores = cache.ScoreCache({}, in_memory=in_memory)
        prompt = cached_or_measured(scores, folder, measure)
        assert prompt.values == {"value": 1.0}
        prompt.values["added"] = 2.0

    from_disk: cache.Rows = {}
    cached_or_measured(cache.ScoreCache({}, in_memory=from_disk), folder, measure)
    assert from_disk == in_memory != {}


@pytest.mark.parametrize("change", [{"digest": "1" * 64}, {"device": "cuda"}])
def test_a_networks_provenance_has_its_weights_and_its_device(change):
    """The cache knows a network only by its provenance, and other weights may have the same path."""
    network = SimpleNamespace(path=Path("weights.pth"), digest="0" * 64, device="cpu")
    changed = SimpleNamespace(**vars(network) | change)
    assert estimators.Network.record(changed, "name") != estimators.Network.record(network, "name")
