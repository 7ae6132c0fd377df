"""A model's identity decides whether stored samples are reused, so each route to a model keeps the identity that 0.4.0
gave it. identities.json has them, with checksums of random weights masked, because these depend on the machine."""

import json
import re
from pathlib import Path

import diffusers
import pytest

from pdmd.io.files import identity_without_path
from tests.support import stock_pipelines, tiny_pipelines
from tests.support.foreign_models import tiny_wan, write_lora, write_settings

FROZEN = Path(__file__).with_name("identities.json")
SHORT = "generator_steps=1 batch=1 prompt_count=2 probe_every=0 ema=0 dtype=float32 student_rank=2"
ROUTES = {
    "built-in": "--model sprites --steps 2",
    "pipeline": "--model wan",
    "pipeline with options": "--model wan --steps 2 --steps 3 --guidance 2 --negative-prompt blurry --base wan-3-steps",
    "Euler steps": "--model wan --scheduler euler --guidance 0",
    "a LoRA and its base": "--model wan --lora mine.safetensors --lora-strength 0.5 --steps 2 --with-teacher",
    "a public LoRA and its base": "--model wan --lora Wan2.2-Lightning.safetensors --with-teacher",
    "a folder of settings": "--model fast --with-teacher",
    "a run and its teacher": "--model run --with-teacher",
    "a run and its baselines": "--model run --untrained-calls 2 --guidance 4",
    "an export and its teacher": "--model export --with-teacher",
    "a stock pipeline": "--model sd15",
    "a stock run and its teacher": "--model sd15-run --with-teacher",
    "a family's pipeline": "--model qwen",
}


class Planned(BaseException):
    """Stops a benchmark once its models are known."""


@pytest.fixture(scope="module")
def models(tmp_path_factory) -> Path:
    from tests.released.store import pdmd

    folder = tmp_path_factory.mktemp("identities")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        net = diffusers.WanPipeline.from_pretrained(tiny_wan(Path("wan"))).transformer
        for name in "mine", "Wan2.2-Lightning":
            write_lora(Path(f"{name}.safetensors"), net, "transformer")
        write_settings(Path("fast"), base="../wan", lora="../mine.safetensors", steps=2, guidance=2, frames=9)
        write_settings(stock_pipelines.save(stock_pipelines.sd15, Path("sd15")), steps=4, height=32, width=32)
        tiny_pipelines.qwen_image(Path("qwen"), domain="open")
        short = [f"--set={setting}" for setting in SHORT.split()]
        tuned = "--set=teacher_lora=mine.safetensors", "--set=guidance=2.5", "--set=negative_prompt=grey"
        assert pdmd("train", "--teacher=wan", "--method=trajectory", *tuned, *short, "--out=run") == 0
        assert pdmd("train", "--teacher=sd15", "--method=trajectory", *short, "--out=sd15-run") == 0
        assert pdmd("export", "run", "export") == 0
    return folder


def identities_of(route: str, monkeypatch) -> dict[str, object]:
    """The identity of each model that a benchmark with these options would measure, by the model's name."""
    from tests.released.store import pdmd

    def stop(request, sources) -> None:
        raise Planned({model.name: identity_without_path(model.identity) for model in request.models})

    monkeypatch.setattr("pdmd.benchmark.commands.bench._run", stop)
    with pytest.raises(Planned) as planned:
        pdmd("bench", "--suite=diversity", "--report-only", "--quiet", *ROUTES[route].split())
    text = json.dumps(planned.value.args[0])
    masked = text if route == "built-in" else re.sub(r"[0-9a-f]{64}", "SHA256", text)
    return json.loads(masked, parse_float=lambda number: round(float(number), 4))


@pytest.mark.acceptance
@pytest.mark.parametrize("route", ROUTES)
def test_each_route_keeps_its_identity(route, models, monkeypatch):
    monkeypatch.chdir(models)
    frozen = json.loads(FROZEN.read_text(encoding="utf-8"))[route]
    assert list(identities_of(route, monkeypatch).items()) == list(frozen.items())
