"""Fill the tables of the manual's reference pages from the code.

python -m tests.scripts.reference_tables

A page marks the place of a table with two comments, `<!-- table: NAME -->` and `<!-- end of table -->`. This script
replaces what stands between them, and leaves the rest of the page as it is.
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from pdmd.benchmark.features.weights_sources import SOURCES
from pdmd.benchmark.judging.gate_files import SMALL_FRAMES, Gate, default_gates
from pdmd.benchmark.metrics.table import BUILT_IN, PROMPT_FIDELITY_METRICS, title
from pdmd.benchmark.scoring.scorer import Scorer
from pdmd.benchmark.suites import MIXTURE, SUITES, UNCONDITIONAL, Suite, load_prompts
from pdmd.io.libraries.requirements import FEATURES
from pdmd.teachers.sources.public_students import PUBLIC_STUDENTS
from pdmd.teachers.sources.published import PUBLISHED, WAN_NEGATIVE

DOCS = Path(__file__).resolve().parents[2] / "docs"
REGION = re.compile(r"<!-- table: (?P<name>[^>]+) -->\n.*?<!-- end of table -->", re.DOTALL)
#: The networks that come with a package, and so are not in the table of downloads.
SHIPPED_NETWORKS = {"ocr": "PP-OCRv6, no download", "sprites": "built in"}
SUITE_QUESTIONS = {
    "motion": "moves as much as its base, in text to video",
    "motion-i2v": "moves as much as its base, in image to video",
    "diversity": "still makes different samples from different seeds",
    "text": "still writes legible words",
    "camera": "still moves the camera as the prompt says",
}


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table in Markdown."""
    lines = []
    for row in [head, ["---"] * len(head), *rows]:
        lines.append("| " + " | ".join(map(str, row)) + " |")
    return "\n".join(lines)


def as_code(names: Iterable[str]) -> str:
    """Return names as a list in code font, such as "`a`, `b`"."""
    return ", ".join(f"`{name}`" for name in names)


def as_settings(settings: Mapping[str, Any]) -> str:
    """Return settings as a list in code font, such as "`steps=4`, `sgts=false`"."""
    return as_code(f"{key}={as_value(value)}" for key, value in settings.items())


def as_value(value: object) -> str:
    """Return a setting's value as people write it, such as 4, 5e-5 or true."""
    if isinstance(value, float) and 0 < value < 0.01:
        mantissa, exponent = f"{value:e}".split("e")
        return f"{float(mantissa):g}e{int(exponent)}"
    if isinstance(value, float):
        return f"{value:g}"
    return value if isinstance(value, str) else json.dumps(value)


def network_of(metric: str) -> str:
    """Return the name of the network that a metric needs."""
    network = BUILT_IN[metric].network
    if network is None:
        return "none"
    if network == "raft":
        return "RAFT or DIS"
    return SHIPPED_NETWORKS.get(network) or SOURCES[network].what.split()[0]


def margin_of(gate: Gate) -> str:
    """Return the loss that a gate allows, in the unit in which reports print it."""
    scale = BUILT_IN[gate.metric].scale
    if scale == "share":
        return f"{100 * gate.margin:g} points"
    words = f"{100 * gate.margin:g} %" if scale == "ratio" else f"{gate.margin:g}"
    if gate.small_frames_margin:
        words += f", or {100 * gate.small_frames_margin:g} % under {SMALL_FRAMES} pixels"
    if gate.relative_margin:
        words += f", at most {100 * gate.relative_margin:g} % of the base's value"
    return words


def gates_of(suite: str) -> dict[str, Gate]:
    """Return a suite's default gates by metric, without the copies for DIS."""
    return {gate.metric: gate for gate in default_gates(suite).gates if gate.metric in BUILT_IN}


def metrics_of(suite: Suite) -> list[str]:
    """Return the metrics that a suite measures or judges, with those of the built-in teachers last."""
    scorer = Scorer(suite, {}, command="")
    names: list[str] = []
    for domain in suite.prompt_files:
        names += scorer.named_metrics(domain) + scorer.sample_metrics(domain)
    names += [name for name in gates_of(suite.name) if not BUILT_IN[name].world]  # those that need both results
    return sorted(dict.fromkeys(names), key=lambda name: bool(BUILT_IN[name].world))


def can_measure(suite: str, metric: str) -> bool:
    """Return whether a suite's results can have a metric. Every gates file gets the gates on prompt accuracy anyway."""
    if suite in SUITES:
        return metric in metrics_of(SUITES[suite])
    return metric not in PROMPT_FIDELITY_METRICS


def suite_names(names: Sequence[str]) -> str:
    """Return the names of some suites, or a few words if they are all suites."""
    return "all five suites" if list(names) == list(SUITES) else as_code(names)


def suites() -> str:
    """Return the table of the suites' questions and sizes."""
    rows = []
    for name, suite in SUITES.items():
        prompts = len(load_prompts(suite, "open").prompts)
        samples = f"{prompts * len(suite.seeds)} {'images' if suite.frames == 1 else 'clips'}"
        rows.append([f"`{name}`", SUITE_QUESTIONS[name], prompts, samples])
    return table(["suite", "asks whether the student", "prompts", "samples"], rows)


def metrics() -> str:
    """Return the table of all metrics."""
    rows = []
    for name, spec in BUILT_IN.items():
        rows.append([f"`{name}`", title(name), spec.direction, spec.unit, network_of(name)])
    return table(["key", "printed as", "better", "unit", "network"], rows)


def gates() -> str:
    """Return the table of all default gates, with a row for each metric and margin."""
    suites_by_gate: dict[tuple[str, str], list[str]] = {}
    for metric in BUILT_IN:
        for suite in (*SUITES, UNCONDITIONAL, MIXTURE):
            gate = gates_of(suite).get(metric)
            if gate and can_measure(suite, metric):
                suites_by_gate.setdefault((metric, margin_of(gate)), []).append(suite)
    rows = []
    for (metric, margin), names in suites_by_gate.items():
        rows.append([f"`{metric}`", margin, suite_names(names), "yes" if BUILT_IN[metric].secondary else ""])
    return table(["metric", "allowed loss", "in", "secondary"], rows)


def networks() -> str:
    """Return the table of the networks whose weights are downloaded."""
    rows = []
    for name, source in sorted(SOURCES.items(), key=lambda item: not item[1].required):
        users = [metric for metric, spec in BUILT_IN.items() if spec.network == name]
        rows.append([f"`{name}`", source.what, source.size, as_code(users)])
    return table(["name", "network", "download", "metrics"], rows)


def network_files() -> str:
    """Return the table of where each network comes from, and which files can replace its download."""
    rows = []
    for name, source in sorted(SOURCES.items(), key=lambda item: not item[1].required):
        origin = f"<{source.address}>" if source.address else f"`{source.repositories[0]}` on Hugging Face"
        rows.append([f"`{name}`", origin, source.accepted])
    return table(["name", "downloaded from", "`--weights NAME=PATH` takes"], rows)


def published_names() -> str:
    """Return the table of the published teachers' names."""
    rows = []
    for name, model in PUBLISHED.items():
        hub_id = f"`{model.hub_id}`" if model.hub_id else "the model above"
        source = "an image and a prompt" if "ImageToVideo" in model.blueprint.pipeline else "a prompt"
        rows.append([f"`{name}`", hub_id, f"{'clips' if model.settings.frames > 1 else 'images'} from {source}"])
    return table(["short name", "hub id", "makes"], rows)


def published_sampling() -> str:
    """Return the table of the settings with which the published teachers are sampled."""
    rows = []
    for name, model in PUBLISHED.items():
        settings, boundary = model.settings, model.blueprint.boundary
        shift = settings.shift or model.blueprint.scheduler.get("shift")
        scales = settings.guidance if isinstance(settings.guidance, Sequence) else [settings.guidance]
        rows.append(
            [
                f"`{name}`",
                f"{settings.height} x {settings.width}",
                settings.frames,
                settings.fps if settings.frames > 1 else "",
                settings.steps,
                f"{shift:g}" if shift else "by size",
                ", ".join(map(as_value, scales)),
                boundary or "",
                {"": "empty", " ": "a space", WAN_NEGATIVE: "Wan's"}[settings.negative_prompt],
            ]
        )
    head = ["model", "height x width", "frames", "fps", "steps", "shift", "CFG scale", "boundary", "negative prompt"]
    return table(head, rows)


def public_students() -> str:
    """Return the table of the published few-step models that pdmd recognises."""
    rows = []
    for student in PUBLIC_STUDENTS:
        kind = f"LoRA for `{student.base}`" if student.loras else "whole model"
        settings = {key: value for key, value in student.settings.items() if key not in ("call", "prompt_suffix")}
        sampling = as_settings(settings | student.settings.get("call", {})) or "as its `model_index.json` says"
        if "prompt_suffix" in student.settings:
            sampling += ", and the makers' suffix for prompts"
        if student.obstacle:
            sampling = f"pdmd cannot sample it: {student.obstacle}"
        rows.append([f"`{student.hub_id}`", kind, sampling])
    return table(["hub id", "kind", "sampled with"], rows)


def newer_versions() -> str:
    """Return the table of the features that need more than the lowest versions."""
    rows = []
    for feature in FEATURES.values():
        needs = [f"{package} {version} or newer" for package, version in feature.newer.items()]
        for package, (first_bad, first_good) in feature.gaps.items():
            needs.append(f"{package} before {first_bad}, or {first_good} and newer")
        if needs:
            rows.append([feature.title, "; ".join(needs)])
    return table(["feature", "needs"], rows)


#: The function that makes each table, by the name in the page's comment.
TABLES: dict[str, Callable[[], str]] = {
    "suites": suites,
    "metrics": metrics,
    "gates": gates,
    "networks": networks,
    "network files": network_files,
    "published names": published_names,
    "published sampling": published_sampling,
    "public students": public_students,
    "newer versions": newer_versions,
}


def filled(text: str) -> str:
    """Return a page's text with each marked table made anew."""

    def region(match: re.Match[str]) -> str:
        name = match["name"]
        return f"<!-- table: {name} -->\n\n{TABLES[name]()}\n\n<!-- end of table -->"

    return REGION.sub(region, text)


def main() -> None:
    """Write each page whose tables have changed."""
    for page in sorted(DOCS.glob("*.md")):
        old = page.read_text(encoding="utf-8")
        new = filled(old)
        if new != old:
            page.write_text(new, encoding="utf-8")
            print(f"updated docs/{page.name}")


if __name__ == "__main__":
    main()
