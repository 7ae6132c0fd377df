"""A model with the gates of FastVideo's sparse attention is refused for that reason, if possible before a download."""

import json
import shutil

import pytest
import torch
from safetensors.torch import load, save_file

from pdmd.errors import UserError
from pdmd.sample import load_model
from pdmd.teachers.load import load_teacher
from tests.support.hub import serving

GATE, WEIGHTS = "blocks.0.to_gate_compress.weight", "diffusion_pytorch_model.safetensors"
REASON = "FastVideo's sparse attention"


@pytest.fixture
def sparse(wan_folder, tmp_path):
    folder = shutil.copytree(wan_folder, tmp_path / "sparse")
    file = folder / "transformer" / WEIGHTS
    save_file(load(file.read_bytes()) | {GATE: torch.zeros(24, 24)}, file)
    return folder


@pytest.mark.parametrize("loader", [load_model, load_teacher])
def test_its_weights_show_it(sparse, loader):
    with pytest.raises(UserError, match=REASON):
        loader(str(sparse))


@pytest.mark.parametrize("name", ["FastVideo/FastWan2.1-T2V-1.3B-Diffusers@main", "somebody/sharded"])
def test_its_hub_id_or_its_list_of_shards_shows_it_before_the_download(sparse, tmp_path, name):
    (sparse / "transformer" / f"{WEIGHTS}.index.json").write_text(json.dumps({"weight_map": {GATE: WEIGHTS}}))
    with serving(tmp_path / "cache") as hub:
        hub.publish("somebody/sharded", sparse)
        with pytest.raises(UserError, match=REASON):
            load_model(name)
    assert not [request for request in hub.requests if request.endswith(".safetensors")]
