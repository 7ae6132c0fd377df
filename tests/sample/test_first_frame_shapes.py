"""A first frame is never stretched without a word, and a model that takes none says what to do."""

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
from tests.support.foreign_models import write_settings

WIDE, UPRIGHT = np.zeros((40, 80, 3), np.uint8), np.zeros((80, 45, 3), np.uint8)
OTHER_SHAPE = "another shape than the samples, which are 64 wide and 32 high"


@pytest.fixture(scope="module")
def wan(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("shapes") / "wan"
    return tiny_pipelines.wan22_i2v(folder, domain="open", height=32, width=64, steps=2)


@pytest.mark.parametrize("scheduler", [None, "euler"])
def test_a_model_warns_once_of_an_image_of_another_shape(wan, scheduler, capfd) -> None:
    """`pdmd sample` and Python share this warning, with the pipeline's call and with pdmd's own steps."""
    model = load_model(str(wan), scheduler=scheduler)
    model.generate(["a"], [0], images=[WIDE])
    assert OTHER_SHAPE not in capfd.readouterr().err
    model.generate(["a", "b"], [0, 1], images=[UPRIGHT, UPRIGHT])
    assert capfd.readouterr().err.count(f"an image of 45 x 80 has {OTHER_SHAPE}") == 1


def test_a_pil_image_is_checked_too(wan, capfd) -> None:
    load_model(str(wan), scheduler="euler").generate(["a"], [0], images=[Image.fromarray(UPRIGHT)])
    assert OTHER_SHAPE in capfd.readouterr().err


def test_a_size_that_only_the_sample_shows_is_checked_afterwards(wan, capfd) -> None:
    """Most pipelines choose their size in the call."""
    model = load_model(str(wan))
    model.size = 0, 0
    model.generate(["a"], [0], images=[UPRIGHT])
    assert OTHER_SHAPE in capfd.readouterr().err


@pytest.mark.integration
def test_the_bench_counts_such_images_and_names_one(wan, tmp_path, cli, capfd) -> None:
    write_png(tmp_path / "wide.png", WIDE)
    write_png(tmp_path / "upright.png", UPRIGHT)
    (tmp_path / "list.csv").write_text("prompt,image\na red circle,wide.png\na blue circle,upright.png\n")
    assert cli("bench", "--suite=motion-i2v", "--model", wan, "--prompts=list.csv", "--quiet") == 0
    (warning,) = [line for line in capfd.readouterr().err.splitlines() if OTHER_SHAPE in line]
    assert "1 of 2 images" in warning
    assert "upright.png" in warning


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
