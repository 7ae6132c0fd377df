"""A first frame is never stretched, and a model that takes none says what to do."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from pdmd.errors import UserError
from pdmd.media import write_png
from pdmd.sample import load_model
from pdmd.teachers import load_teacher
from pdmd.train.data.prompt_images import check_columns_are_used
from tests.support import tiny_pipelines
from tests.support.edited_models import change_json
from tests.support.fingerprints import picture
from tests.support.foreign_models import write_settings

WIDE, UPRIGHT = np.zeros((40, 80, 3), np.uint8), picture(0, 96, 64)
MIDDLE = UPRIGHT[32:64]


@pytest.fixture(scope="module")
def wan(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("shapes") / "wan"
    return tiny_pipelines.wan22_i2v(folder, domain="open", height=32, width=64, steps=2)


@pytest.mark.parametrize("scheduler", [None, "euler"])
@pytest.mark.parametrize("as_image", [np.asarray, Image.fromarray])
def test_an_image_of_another_shape_is_cropped(wan, scheduler, as_image) -> None:
    """`pdmd sample` and Python share this, with the pipeline's call and with pdmd's own steps."""
    model = load_model(str(wan), scheduler=scheduler)
    cropped = model.generate(["a"], [0], images=[MIDDLE])
    np.testing.assert_array_equal(model.generate(["a"], [0], images=[as_image(UPRIGHT)]), cropped)


def test_a_size_that_only_the_sample_shows_is_followed_afterwards(wan) -> None:
    """Most pipelines choose their size in the call."""
    model = load_model(str(wan))
    cropped = model.generate(["a"], [0], images=[MIDDLE])
    model.size = 0, 0
    np.testing.assert_array_equal(model.generate(["a"], [0], images=[UPRIGHT]), cropped)


@pytest.mark.integration
@pytest.mark.parametrize(("image", "is_made_again"), [(UPRIGHT, True), (WIDE, False)])
def test_old_samples_are_made_again_if_their_images_were_stretched(image, is_made_again, wan, tmp_path, cli) -> None:
    write_png(tmp_path / "first.png", image)
    (tmp_path / "list.csv").write_text("prompt,image\na red circle,first.png\n")
    assert cli("sample", wan, "--prompts=list.csv") == 0
    change_json(tmp_path / "samples/generation.json", crops_images=None)  # as 0.19.0 wrote it
    assert cli("sample", wan, "--prompts=list.csv") == 0
    assert (tmp_path / "samples/earlier/outdated").exists() == is_made_again


@pytest.mark.integration
def test_ti2v_as_published_points_to_its_remedy(tmp_path, refused) -> None:
    """Its name promises images, but its folder names the pipeline for text."""
    folder = tiny_pipelines.wan_5b(tmp_path / "ti2v")
    write_settings(folder, domain="open", frames=5, height=32, width=32)
    write_png(tmp_path / "first.png", WIDE)
    remedy = "TI2V-5B from an image, name it wan2.2-ti2v-5b-i2v"
    assert remedy in refused("sample", folder, "--prompt=a", "--image=first.png")
    assert remedy in refused("bench", "--suite=motion-i2v", "--model", folder)
    rows = [("line 2", {"text": "a", "image": "first.png"})]
    teacher = load_teacher(str(folder))
    with pytest.raises(UserError, match=remedy):
        check_columns_are_used(teacher, rows, tmp_path / "list.csv")
    for column in "control_path", "control_video", "Depth map":
        with pytest.raises(UserError, match=rf"line 2: .* 'a.mp4' in the column '{column}'"):
            check_columns_are_used(teacher, [("line 2", {"text": "a", column: "a.mp4"})], tmp_path / "list.csv")
    nested = {"text": "a", "pose": {"bytes": None, "path": "a.png"}}
    with pytest.raises(UserError, match=r"line 2: .* 'a.png' in the column 'pose'"):
        check_columns_are_used(teacher, [("line 2", nested)], tmp_path / "list.csv")
    check_columns_are_used(teacher, [("line 2", {"text": "a", "video": "a.mp4"})], tmp_path / "list.csv")  # a data set
