"""What users of Wan2.2 ask of `pdmd sample`: a scale and a LoRA for each transformer, and a first frame."""

import json

import pytest
import torch
from PIL import Image
from safetensors.torch import save_file

from pdmd.sample import load_model
from tests.support import tiny_pipelines
from tests.support.random_students import write_student

PROMPT = "--prompt", "a red circle"


def test_two_scales_on_the_command_line_lead_to_the_pdmd_json(tiny, cli, refused, capfd):
    sample = "sample", tiny("wan2.2"), *PROMPT, "--steps=2"
    assert '"guidance": [3.5, 1]' in refused(*sample, "--guidance=3.5,1")
    assert cli(*sample, "--guidance=much") == 2
    assert cli(*sample, "--guidance=3.5", "--guidance=1") == 0
    assert '"guidance": [3.5, 1]' in capfd.readouterr().err


@pytest.mark.parametrize("scales", [[1, 3.5], [0, 3.5], [3.5, 0]])
def test_either_transformer_can_go_without_guidance(tmp_path, scales):
    """diffusers' pipeline guides neither if the first scale is 1, and takes a 0 for the negative prompt alone."""

    def latents(name: str, guidance: list[float]) -> torch.Tensor:
        base = tiny_pipelines.wan_two(tmp_path / name, domain="open", guidance=guidance)
        model = load_model(str(base))
        model.generate(["a red circle"], [0])  # checks that the pipeline has followed the settings
        return model.latents(["a red circle"], [0])

    expected = latents("nearly", [max(scale, 1.00001) for scale in scales])
    torch.testing.assert_close(latents("stated", scales), expected, rtol=0, atol=1e-4)
    assert (latents("unguided", [1, 1]) - expected).abs().max() > 1e-3


def test_a_pair_of_loras_is_shown_by_its_folder_and_its_files(tiny, tmp_path, cli, capfd):
    tensors = {
        "blocks.0.attn1.to_q.lora_A.weight": torch.ones(1, 24),
        "blocks.0.attn1.to_q.lora_B.weight": torch.ones(24, 1),
    }
    files = [f"../{level}_noise_model.safetensors" for level in ("high", "low")]
    folder = tmp_path / "dance" / "model"
    folder.mkdir(parents=True)
    for file in files:
        save_file(tensors, folder / file)
    (folder / "pdmd.json").write_text(json.dumps({"base": str(tiny("wan2.2")), "lora": files}))
    assert cli("sample", folder, *PROMPT, "--steps=2") == 0
    assert "LoRA dance/*_noise_model" in capfd.readouterr().err


def test_a_text_to_video_student_is_told_that_a_first_frame_needs_training(tmp_path, refused):
    base = tiny_pipelines.wan_5b(tmp_path / "base", domain="open")
    student = write_student(base, 1, tmp_path / "student")
    Image.new("RGB", (32, 32)).save(tmp_path / "photo.png")
    line = refused("sample", student, *PROMPT, "--image=photo.png")
    assert "trained without images" in line
    assert "pdmd.json" not in line
    assert "pdmd.json" in refused("sample", base, *PROMPT, "--image=photo.png")
