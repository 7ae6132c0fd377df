"""The teacher's embeddings that come with pdmd: when they are used, and that the published model still makes them."""

import numpy as np
import pytest
from huggingface_hub import try_to_load_from_cache

from pdmd.benchmark.features import weights
from pdmd.benchmark.features.dino import Dinov2
from pdmd.benchmark.unpaired.images import ShippedSet, find_shipped, generated, sampler_record
from pdmd.benchmark.unpaired.unconditional import IMAGES
from pdmd.errors import UserError
from pdmd.io.console.progress import no_progress
from pdmd.sample import Guided
from pdmd.teachers import Compute, load_teacher
from tests.scripts.ship_sets import TEACHER, sets_of, write
from tests.support.embeddings import Thumbnails
from tests.support.tiny_pipelines import unconditional

# When this module is read, the cache is still the user's.
DINOV2 = weights.find("dinov2", {})
PUBLISHED = try_to_load_from_cache(TEACHER, "diffusion_pytorch_model.safetensors")


@pytest.fixture
def model(tmp_path, monkeypatch) -> Guided:
    """A tiny teacher, for whose first 24 seeds pdmd has embeddings that no encoder would make: all ones."""
    monkeypatch.setattr("pdmd.benchmark.unpaired.images.SHIPPED_FOLDER", tmp_path / "shipped")
    model = Guided(load_teacher(str(unconditional(tmp_path / "teacher"))), 2)
    pixels = model.generate([""] * 16, range(16))[:, 0]
    write("a", sampler_record(model.identity, "thumbnails", 0), ShippedSet(np.ones((24, 12)), pixels, {}))
    return model


def shipped_rows(model: Guided, seeds: range, encoder: Thumbnails) -> list[bool]:
    return (generated(model, "", seeds, encoder, 8, no_progress).embeddings == 1).all(1).tolist()


def test_only_the_seeds_that_a_shipped_set_lacks_are_generated(model):
    assert shipped_rows(model, range(20), Thumbnails()) == [True] * 20
    assert shipped_rows(model, range(30), Thumbnails()) == [True] * 24 + [False] * 6
    in_bfloat16 = Guided(model.teacher, 2, Compute(dtype="bfloat16"))
    assert all(shipped_rows(in_bfloat16, range(20), Thumbnails()))


def test_a_set_is_tied_to_its_teacher_sampler_seeds_and_encoder(model, tmp_path):
    other_encoder = Thumbnails()
    other_encoder.digest = "other"
    other_teacher = load_teacher(str(unconditional(tmp_path / "other", "v_prediction")))
    assert not any(shipped_rows(model, range(4), other_encoder))
    assert not any(shipped_rows(Guided(other_teacher, 2), range(4), Thumbnails()))
    assert not any(shipped_rows(Guided(model.teacher, 3), range(4), Thumbnails()))
    assert not any(shipped_rows(model, range(100, 104), Thumbnails()))


def test_a_damaged_set_is_named(model, tmp_path):
    path = tmp_path / "shipped" / "a.safetensors"
    path.write_bytes(path.read_bytes()[:-9])
    with pytest.raises(UserError, match=r"a\.safetensors is damaged: install pdmd again"):
        shipped_rows(model, range(4), Thumbnails())


@pytest.mark.skipif(not (DINOV2 and isinstance(PUBLISHED, str)), reason=f"{TEACHER} or DINOv2 is not in the cache")
@pytest.mark.long
def test_the_published_model_makes_the_last_embedding_of_every_shipped_set_again():
    teacher, encoder = load_teacher(PUBLISHED.rpartition("/")[0]), Dinov2(DINOV2)
    for name, (sampler, first_seed) in sets_of(teacher).items():
        stored = find_shipped(sampler_record(sampler.identity, encoder.digest, first_seed))
        assert stored, name
        assert len(stored.embeddings) >= IMAGES, name
        image = sampler.generate([""], [first_seed + len(stored.embeddings) - 1])[:, 0]
        assert encoder.embed(image)[0] @ stored.embeddings[-1] > 0.995, name
