"""A user who distils a pipeline with further inputs learns that the student never sees them."""

import shutil
from types import SimpleNamespace

import diffusers
import pytest

from pdmd.teachers.interface import PIPELINE
from pdmd.teachers.optional_inputs import empty_inputs
from tests.support.foreign_models import tiny_wan
from tests.support.short_settings import TINY_OPTIONS


@pytest.mark.parametrize(
    ("pipeline", "takes_image", "names"),
    [
        ("WanPipeline", False, []),
        ("StableDiffusionXLPipeline", False, []),
        ("LTXPipeline", False, []),
        ("FluxKontextPipeline", False, ["image"]),
        ("FluxKontextPipeline", True, []),
        ("WanImageToVideoPipeline", True, ["last_image"]),
        ("FluxControlPipeline", False, ["control_image"]),
    ],
)
def test_only_pictures_that_get_no_value_are_named(pipeline: str, takes_image: bool, names: list[str]) -> None:
    teacher = SimpleNamespace(kind=PIPELINE, domain="open", settings=SimpleNamespace(call={}), first_frames=takes_image)
    teacher.pipeline_class = getattr(diffusers, pipeline)
    assert empty_inputs(teacher) == names


def test_the_dry_run_the_run_and_the_card_name_the_inputs_of_vace(cli, tmp_path, capfd) -> None:
    wan = tiny_wan(tmp_path / "wan")
    parts = diffusers.WanPipeline.from_pretrained(wan).components
    sizes = {key: value for key, value in parts["transformer"].config.items() if not key.startswith("_")}
    parts["transformer"] = diffusers.WanVACETransformer3DModel(**sizes, vace_layers=[0], vace_in_channels=72)
    diffusers.WanVACEPipeline(**parts).save_pretrained(tmp_path / "vace")
    shutil.copy(wan / "pdmd.json", tmp_path / "vace")
    for option in "--dry-run", "--out=run":
        assert cli("train", "--teacher=vace", *TINY_OPTIONS, option) == 0
        assert "".join(capfd.readouterr()).count("stay empty: video, mask, reference_images") == 1
    assert "`video`, `mask`, `reference_images`" in (tmp_path / "run/student/README.md").read_text()
