"""What pdmd prints and records about sampling is what the network got, on every route."""

import inspect
import json
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import diffusers
import pytest
import torch
from torch import Tensor, nn

from pdmd.benchmark.commands.benching.undistilled import untrained_rows
from pdmd.benchmark.generate import generate
from pdmd.benchmark.generating.generation import Generation
from pdmd.benchmark.suites import MOTION, load_prompts
from pdmd.errors import UserError
from pdmd.media import write_png
from pdmd.sample import load_model, load_source
from pdmd.teachers.sources.find import find_model
from tests.support import stock_pipelines
from tests.support.foreign_models import DMD2, write_settings

from .conftest import result_of

FLOW_EULER, UNIPC = "FlowMatchEulerDiscreteScheduler", "UniPCMultistepScheduler"
LIGHTNING = [1000, 937.5, 833.3, 625]


@dataclass
class Call:
    """One call of a denoiser: its timestep from 0 to 1000, its latents and its output."""

    timestep: float
    x: Tensor
    output: Tensor


@contextmanager
def hooked() -> Iterator[list[Call]]:
    """The calls of all denoisers in this block."""
    calls = []

    def note(net: nn.Module, args: Any, kwargs: Any, output: Any) -> None:
        name = type(net).__name__
        if re.fullmatch(r"\w+Transformer\dDModel|UNet2D(Condition)?Model", name):
            arguments = inspect.signature(net.forward).bind(*args, **kwargs).arguments
            unit = 1000 if name.startswith(("Flux", "Qwen")) else 1
            timestep = unit * float(torch.as_tensor(arguments["timestep"]).max())
            calls.append(Call(timestep, arguments.get("hidden_states", arguments.get("sample")), output[0]))

    with nn.modules.module.register_module_forward_hook(note, with_kwargs=True):
        yield calls


def last_sample(calls: list[Call]) -> tuple[list[float], bool]:
    """The timesteps of the last sample, and whether a step had several passes. Loading may have run the network too."""
    starts = [i + 1 for i, (call, following) in enumerate(pairwise(calls)) if following.timestep > call.timestep]
    calls = calls[max(starts, default=0) :]
    timesteps = list(dict.fromkeys(call.timestep for call in calls))
    return timesteps, sum(len(call.x) for call in calls) > len(timesteps)


def printed_schedule(text: str) -> tuple[list[float], bool]:
    ((numbers, guidance),) = re.findall(r"^sampled \S+ at timesteps? ([\d. ]+), (.*)$", text, re.MULTILINE)
    return [float(number) for number in numbers.split()], guidance.startswith("with CFG")


#: The words after `pdmd sample`, and what a warning must say; empty if there must be none.
ROUTES = {
    "wan": "",
    "wan --scheduler=euler": "",
    "wan --shift=5 --steps=4 --guidance=1": "",
    f"wan --shift=12 --scheduler={UNIPC}": "",
    f"wan --timesteps=1000,937.5,833.3,625 --scheduler={FLOW_EULER}": "",
    "wan --lora=Wan2.2-Lightning.safetensors": "",
    "wan --lora=my-turbo.safetensors --steps=4 --guidance=1 --shift=3": "",
    "wan --lora=style.safetensors": "",
    "wan --lora=student/expert_1.safetensors": "",
    "student": "",
    "FastWan": "",
    "FastWan --timesteps=1000,600": "",
    "sd": "",
    "sd --scheduler=euler": "",
    f"sd --lora={DMD2}": "",
    "ltx --timesteps=1000,900,500": "",
    "qwen": "",
    "klein --steps=4": "",
    "klein --guidance=4 --scheduler=euler --steps=2": "",
    "ddpm --steps=4 --seed=0": "has clip_sample",
}
#: Settings that the network would not get, and what the refusal says.
REFUSED = {
    f"wan --lora=Wan2.2-Lightning.safetensors --scheduler={FLOW_EULER}": "the timesteps 1000 937.5 833.3 625, but",
    "wan --lora=my-turbo.safetensors --steps=4 --guidance=1": "give its --shift or --timesteps",
    "wan --lora=style.safetensors --steps=4 --guidance=1": "give its --shift or --timesteps",
    "wan-call --shift=5 --steps=4": "from its pipeline's own loop",
    "sd --guidance=0.5": "guidance 0.5, which has no effect",
    "klein --steps=4 --guidance=4": "guidance has no effect",
}


@pytest.mark.integration
@pytest.mark.parametrize("route", REFUSED)
def test_settings_that_the_network_would_not_get_are_refused(route, in_models, cli, tmp_path, capfd) -> None:
    assert cli("sample", *route.split(), "--prompt=a red fox") == 2
    assert REFUSED[route] in capfd.readouterr().err
    assert not list(tmp_path.glob("sample.*"))


@pytest.mark.integration
@pytest.mark.parametrize("scheduler", [None, "euler"])
@pytest.mark.parametrize("lora", ["my-turbo", "Wan2.2-Lightning"])
def test_timesteps_take_the_same_euler_steps_as_their_shift(lora, scheduler, route_models) -> None:
    source = find_model(str(route_models / "wan"))
    source = source.with_options(lora=[str(route_models / f"{lora}.safetensors")], guidance=1, scheduler=scheduler)
    by_shift = load_source(source.with_options(steps=4, shift=5.0))
    by_timesteps = load_source(source.with_options(steps=4, timesteps=[1000, 937.5, 833.333, 625]))
    first, second = (model.generate(["a red fox"], [0]).astype(int) for model in (by_shift, by_timesteps))
    assert abs(first - second).max() <= 1


@pytest.mark.parametrize("scheduler", ["euler", UNIPC])
def test_the_schedule_says_when_the_expert_changes(scheduler, tiny) -> None:
    model = load_model(tiny("wan2.2"), steps=6, scheduler=scheduler)
    model.latents(["a red fox"], [0])
    boundary = 1000 * json.loads((tiny("wan2.2") / "model_index.json").read_text())["boundary_ratio"]
    step = 1 + sum(timestep >= boundary for timestep in model.schedule.timesteps)
    assert model.schedule.stored["next_expert_at"] == [step]
    assert f"the expert changes at step {step}" in str(model.schedule)


@pytest.mark.integration
@pytest.mark.parametrize("route", ROUTES)
def test_the_printed_schedule_is_what_a_hook_on_the_network_sees(route, in_models, cli, capfd) -> None:
    prompt = [] if route.startswith("ddpm") else ["--prompt=a red fox"]
    capfd.readouterr()
    with hooked() as calls:
        assert cli("sample", *route.split(), *prompt) == 0
    printed = capfd.readouterr().err
    (timesteps, has_cfg), (seen, seen_cfg) = printed_schedule(printed), last_sample(calls)
    assert timesteps == pytest.approx(seen, abs=0.1)
    assert has_cfg == seen_cfg
    warnings = [line for line in printed.splitlines() if line.startswith("warning: ")]
    assert [ROUTES[route] in warning for warning in warnings] == [True] * bool(ROUTES[route]), warnings


@pytest.mark.integration
def test_untrained_rows_and_modules_know_their_schedules_too(route_models) -> None:
    for row in untrained_rows(
        load_model(route_models / "wan", steps=6, scheduler="euler"), [4], ["euler", "pc", "unguided"]
    ):
        with hooked() as calls:
            row.latents(["a red fox"], [0])
        seen, has_cfg = last_sample(calls)
        assert (row.schedule.timesteps, row.schedule.guidance == "cfg") == (pytest.approx(seen, abs=0.01), has_cfg)
    module, seen = load_model("pans", steps=3), []

    def note_time(net: nn.Module, args: Any) -> None:
        if type(net) is type(module.teacher.net):
            seen.append(float(args[1][0]))

    with nn.modules.module.register_module_forward_pre_hook(note_time):
        module.latents([module.teacher.model.prompts[0]], [0])
    assert module.schedule.timesteps == pytest.approx(list(dict.fromkeys(seen)), abs=0.001)


@pytest.mark.integration
def test_timesteps_that_a_pipeline_skips_are_not_printed(route_models, cli, tmp_path, capfd) -> None:
    """An image-to-image pipeline starts in the middle of its scheduler's list."""
    index = shutil.copytree(route_models / "sd", tmp_path / "img2img") / "model_index.json"
    index.write_text(index.read_text().replace("StableDiffusionPipeline", "StableDiffusionImg2ImgPipeline"))
    write_settings(index.parent, steps=4, image=True, call={"strength": 0.5})
    write_png(tmp_path / "photo.png", stock_pipelines.picture(0, 32, 32))
    with hooked() as calls:
        assert cli("sample", "img2img", "--prompt=a red fox", "--image=photo.png") == 0
    printed = capfd.readouterr().err
    assert printed_schedule(printed) == last_sample(calls)
    assert "states 4 steps, but its pipeline takes only 2" in printed


@pytest.mark.integration
@pytest.mark.parametrize("base", ["wan", "ltx", "klein"])
@pytest.mark.parametrize("levels", [{"timesteps": LIGHTNING}, {"call": {"sigmas": [t / 1000 for t in LIGHTNING]}}])
def test_the_latents_are_at_the_stated_levels(base, levels, route_models, tmp_path) -> None:
    """Wan's scheduler has a fixed shift, and the others shift by the size. The length of an Euler step shows the level
    that it ends at."""
    keys = {"steps": 4, "guidance": 1, "scheduler": FLOW_EULER}
    own_call = json.loads((route_models / base / "pdmd.json").read_text()).get("call") or {}
    keys |= levels | {"call": own_call | levels.get("call", {})}
    model = load_model(write_settings(tmp_path / "fast", base=str(route_models / base), **keys))
    with hooked() as calls:
        model.latents(["a red fox"], [0])
    reached = [1000.0]
    for call, following in pairwise(calls):
        step = ((following.x - call.x) * call.output).sum() / call.output.square().sum()
        reached.append(reached[-1] + 1000 * float(step))
    assert reached == pytest.approx(LIGHTNING, abs=0.5)
    assert [call.timestep for call in calls] == pytest.approx(LIGHTNING, abs=0.01)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("keys", "steps", "line"),
    [
        ({"call": {"sigmas": [14.6, 3, 0]}}, 2, ""),
        ({"call": {"sigmas": [14.6, 3, 0.03]}, "steps": 2}, 2, ""),
        ({"call": {"sigmas": [14.6, 3, 0]}, "steps": 3}, 3, "states 3 steps, but its pipeline takes only 2"),
        ({"call": {"sigmas": [14.6, 3]}, "steps": 2}, 2, "adds the 0 at which the last step ends"),
        ({"timesteps": [999, 499]}, 2, ""),
        ({"timesteps": [999, 499], "scheduler": "HeunDiscreteScheduler"}, 2, ""),
    ],
)
def test_the_levels_of_a_noise_model_are_counted_as_in_diffusers(keys, steps, line, route_models, tmp_path, capfd):
    """Euler's last sigma only ends the last step, and Heun visits a timestep twice. The base's file states 3 steps."""
    keys = {"base": str(route_models / "sd"), "scheduler": "EulerDiscreteScheduler"} | keys
    model = load_model(write_settings(tmp_path / "fast", **keys))
    model.latents(["a red fox"], [0])
    assert (model.identity["steps"], len(set(model.schedule.timesteps))) == (steps, 2)
    printed = capfd.readouterr().err
    assert line in printed
    assert "warning" not in printed


@pytest.mark.integration
def test_sigmas_that_leave_noise_are_refused(route_models, tmp_path) -> None:
    keys = {"scheduler": "EulerDiscreteScheduler", "call": {"sigmas": [14.6, 3, 0.69]}, "steps": 2}
    with pytest.raises(UserError, match=r"stops at its last sigma, 0\.69"):
        load_model(write_settings(tmp_path / "fast", base=str(route_models / "sd"), **keys)).latents(["a fox"], [0])


@pytest.mark.integration
def test_a_guidance_scale_that_the_network_ignores_is_refused(route_models, tmp_path):
    """Qwen-Image's pipeline says so only in its log, which is hidden. A scale of 0 is as in FLUX.1-schnell's card."""
    base = str(route_models / "qwen")
    load_model(write_settings(tmp_path / "off", base=base, guidance=1, call={"guidance_scale": 0}))
    with pytest.raises(UserError, match="guidance_scale in its call has no effect"):
        load_model(write_settings(tmp_path / "on", base=base, guidance=1, call={"guidance_scale": 4}))


@pytest.mark.integration
def test_a_solver_that_takes_only_sigmas_samples_at_stated_timesteps(in_models, cli, capfd) -> None:
    """Wan's own scheduler is such a solver. Older versions of diffusers give it neither."""
    takes_sigmas = "sigmas" in inspect.signature(diffusers.UniPCMultistepScheduler.set_timesteps).parameters
    code = cli("sample", "wan", "--prompt=a red fox", "--timesteps=900,750,500", f"--scheduler={UNIPC}")
    expected = (0, "at timesteps 900 750 500,") if takes_sigmas else (2, f"such as {FLOW_EULER}")
    assert code == expected[0]
    assert expected[1] in capfd.readouterr().err


@pytest.mark.integration
@pytest.mark.parametrize(
    ("keys", "is_corrected"),
    [
        ({"timesteps": [900, 500]}, True),
        ({"call": {"sigmas": [1, 0.4]}}, True),
        ({"timesteps": [900, 500], "shift": 1}, False),
        ({"timesteps": [1000], "steps": 1}, False),
    ],
)
def test_only_levels_that_were_shifted_have_a_new_identity(keys, is_corrected, route_models, tmp_path) -> None:
    """Samples that version 0.9.0 made rightly are reused, and no others."""
    folder = write_settings(
        tmp_path / "fast", base=str(route_models / "wan"), scheduler=FLOW_EULER, **{"steps": 2} | keys
    )
    assert ("levels" in load_model(folder).identity) == is_corrected


@pytest.mark.integration
@pytest.mark.parametrize("sweep", [(2, 4), (4, 2)])
def test_each_row_of_a_sweep_is_the_option_alone(sweep, in_models, bench, route_models, capfd) -> None:
    """DMD2's official timesteps are only for four steps."""
    options = [*(f"--steps={steps}" for steps in sweep), "--base=sd-dmd2_sdxl_4step-4-steps"]
    out = bench("diversity", "--model=sd", f"--lora={DMD2}", "--seeds=2", *options)
    printed = capfd.readouterr().err
    for steps in sweep:
        alone = load_model(route_models / "sd", steps, lora=str(route_models / DMD2))
        alone.latents(["a red fox"], [0])
        name = f"sd-dmd2_sdxl_4step-{steps}-steps"
        generation = result_of(out / name)["generation"]
        assert generation["schedule"] == {"timesteps": alone.schedule.timesteps, "guidance": "none"}
        assert generation["model"].get("timesteps") == alone.identity.get("timesteps")
        assert f"sampled {name} at {alone.schedule}" in printed


@pytest.mark.integration
def test_reused_samples_are_not_said_to_be_sampled(in_models, bench, capfd) -> None:
    for is_repeated in False, True:
        bench("motion", "--model=wan", "--steps=1")
        printed = capfd.readouterr().err
        assert ("reused the samples of wan" in printed) == is_repeated
        assert ("sampled wan" in printed) != is_repeated


@pytest.mark.integration
def test_the_recorded_schedule_stays_while_its_samples_are_reused(route_models, tmp_path) -> None:
    def schedule_after(steps: int) -> Any:
        model = load_model(route_models / "wan", steps)
        generate(Generation(MOTION, load_prompts(MOTION, "open", limit=1), model, 1), tmp_path)
        return json.loads((tmp_path / "generation.json").read_text())["schedule"]

    two, one = schedule_after(2), schedule_after(1)
    assert (len(two["timesteps"]), len(one["timesteps"])) == (2, 1)
    assert [schedule_after(1), schedule_after(2)] == [one, two]


@pytest.mark.integration
@pytest.mark.parametrize("scheduler", [None, UNIPC])
def test_the_option_shift_is_the_key_of_a_file(scheduler, in_models, bench, tmp_path) -> None:
    write_settings(tmp_path / "file", base="../wan", shift=5.0, scheduler=scheduler)
    bench("motion", "--model=file")
    out = bench("motion", "--model=wan", "--shift=5", *[f"--scheduler={scheduler}"] * bool(scheduler))
    assert (out / "file/manifest.jsonl").read_text() == (out / "wan/manifest.jsonl").read_text()


@pytest.mark.integration
def test_the_line_has_a_schedulers_options_and_no_shift_that_is_not_used(route_models, tmp_path) -> None:
    scheduler = {"_class_name": UNIPC, "flow_shift": 7, "solver_order": 1}
    line = load_model(
        write_settings(tmp_path / "a", base=str(route_models / "wan"), scheduler=scheduler, shift=2)
    ).sampling
    assert line.startswith(f"{UNIPC}, flow_shift=7, solver_order=1 (your pdmd.json)")
    assert line.endswith("Overridden: shift 2 (your pdmd.json)")
    keys = {"scheduler": {"_class_name": FLOW_EULER, "shift": 7}, "timesteps": [900, 600, 300]}
    line = load_model(write_settings(tmp_path / "b", base=str(route_models / "wan"), **keys)).sampling
    assert line.endswith("Overridden: shift=7 (your pdmd.json)")
    assert "shift" not in load_model(route_models / "sd", scheduler="euler").sampling


@pytest.mark.integration
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--model=FastWan --steps=3 --steps=4", "FastWan takes 3 steps, not 4"),
        ("--model=sd --scheduler=LCMScheduler --steps=4 --steps=60", "`num_inference_steps`: 60"),
        ("--model=sd --timesteps=900,500", "DDIMScheduler takes no timesteps"),
        ("--model=wan --scheduler=DPMSolverMultistepScheduler --timesteps=900,500", "cannot take these timesteps"),
        ("--model=sd --shift=3", "not a flow model"),
        ("--model=FastWan --shift=3", "has its own timesteps"),
        ("--model=student --shift=3", "no model is a pipeline"),
        ("--model=wan --shift=3 --timesteps=900", "leave out either"),
        ("--model=wan --shift=0", "it must be from"),
        ("--model=wan --timesteps=500,900", "give falling numbers"),
        ("--model=wan --timesteps=1,0.7,0.3", "these look like sigmas"),
        ("--model=wan --timesteps=1000,500,0", "leave out the final 0"),
        ("--model=wan --timesteps=nan", "give falling numbers"),
        ("--model=wan --timesteps=900,500 --steps=3", "has 2 timesteps, but takes 3 steps"),
    ],
)
def test_what_cannot_be_followed_is_refused_before_any_sample(words, message, in_models, refused) -> None:
    assert message in refused("bench", "--suite=diversity", "--quiet", *words.split())
