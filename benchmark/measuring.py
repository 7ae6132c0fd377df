"""The work of a benchmark run: generate samples, measure them, and write each result with its report."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from pdmd.domains import domain_of
from pdmd.errors import OutOfMemory, UserError, during, out_of_memory, suggest, warn
from pdmd.io.files import claim, write_text
from pdmd.io.progress import Update, add_bar, add_joint_bar, no_progress, progress_bars

from .features import load, load_shipped
from .features.dis import dis_version
from .features.weights import SOURCES, absence, can_run, fetch_command, fetch_missing
from .media.first_frames import unused_sources, with_first_frames
from .media.generate import Generation
from .media.matching.prompts import how_matched
from .media.sample_folder import Media, read_media
from .media.timed import generate_and_time
from .media.unloaded import loaded, takes_no_batches, unload
from .metrics.table import METRICS, compares_seeds, spec
from .report.markdown import markdown
from .report.pictures import write_picture
from .report.results_page import results_page
from .report.terminal import log
from .request import Request
from .results import embeddings, provenance, result
from .results.result import Result
from .results.saved import with_rows
from .scores import world
from .scores.content import embed_middles
from .scores.images import Images
from .scores.items import Scored, embeddings_of, items_csv, prompts_csv
from .scores.motion import Motion
from .scores.ranks import score_on_all_ranks
from .scores.scorer import GPU_BYTES, metrics_for, sample_metrics
from .speed import SPEED, Speed
from .suites import load_prompts


def run_matched(request: Request, matched: Sequence[Media]) -> list[Path]:
    """Generate the samples of the request's models, then measure them and the `matched` folders.

    Returns the path of each result.json. In a distributed run all ranks share the work, but only rank 0 writes the
    results; the others return [].
    """
    suite, out, shard = request.suite, request.out, request.shard
    # The models need the GPU first. Until they have left it, the metrics' networks are only checked, on the CPU.
    shares_gpu = bool(request.models) and request.device != "cpu"
    networks = load_networks(request, matched, "cpu" if shares_gpu else None) if shard.rank == 0 else {}
    generations = []
    for model in request.models:
        prompts = load_prompts(suite, model.domain, request.prompts, request.limit)
        generations.append(Generation(suite, prompts, model, request.batch_size, request.codec))
    folders = [media.named(name) for media, name in zip(matched, request.media_names, strict=True)]
    if shard.rank == 0:
        _check_sizes(request, networks)
        _announce(request, networks, folders)
    if suite.first_frames:
        edits = any(model.frames == 1 for model in request.models)
        if edits and request.prompts and shard.rank == 0 and (warning := unused_sources(request.prompts)):
            warn(warning)
        generations = [
            with_first_frames(generation, request.first_frames, request.prompts, request.limit, out, shard)
            for generation in generations
        ]
    # Several comparisons may need the same base at once, so they lock its folder only while they measure it.
    shared_folders = [] if request.reports else folders
    with ExitStack() as stack:
        if shard.rank == 0:
            for name in request.names[: len(request.names) - len(shared_folders)]:
                stack.enter_context(claim(out / name))
        bars = stack.enter_context(progress_bars(request.quiet or shard.rank > 0))
        rank_note = f", process 1 of {shard.count}" if shard.count > 1 else ""
        speeds, warned = {}, set[str]()
        for generation in generations:
            name = generation.model.name
            bar = add_bar(bars, f"{name}: samples{rank_note}")
            speeds[name] = _generate(generation, request, bar, warned)
        if shard.rank >= shard.count:  # it was started with the others, but is not connected to them
            return []
        if shares_gpu:
            unload(request.models)
        shard.wait()  # rank 0 has written the manifests
        if shares_gpu or shard.rank > 0:
            networks = load_networks(request, matched, fetch=False)
        of_first_rank = shard.gather(list(networks))[0]  # a larger card may have room for more
        networks = {name: network for name, network in networks.items() if name in of_first_rank}
        base = request.base or _teacher_of_a_world(request)
        generated = [replace(read_media(out / name, suite.name), speed=speed) for name, speed in speeds.items()]
        all_media = sorted([*generated, *folders], key=lambda media: media.name != base)
        kind, names = "images" if suite.frames == 1 else "clips", ", ".join(media.name for media in all_media)
        sizes = [len(media.samples) for media in all_media]
        joint_bar = add_joint_bar(bars, f"measuring {kind} of {names}{rank_note}", sizes)
        for media, bar in zip(all_media, joint_bar, strict=True):
            is_shared = shard.rank == 0 and media in shared_folders
            with claim(out / media.name, log) if is_shared else nullcontext(), during("measuring"):
                _measure_together(media, make_scorer(request, networks, media.domain), request, base, bar)
    return [out / name / "result.json" for name in request.names] if shard.rank == 0 else []


def _measure_together(
    media: Media, scorer: Motion | Images, request: Request, base: str | None, progress: Update
) -> None:
    """Measure a folder with all ranks. Rank 0 writes its result."""
    if request.shard.count > 1:
        scorer, progress = score_on_all_ranks(media, scorer, request.shard, progress), no_progress
    if request.shard.rank == 0:
        base_folder = request.out / base if base else None
        measure(media, scorer, request.out / media.name, base_folder, progress, request.reports)


def _generate(generation: Generation, request: Request, progress: Update, warned: set[str]) -> Speed | None:
    """Load a model, generate its missing samples, and return its speed. Warnings about the prompts are added to
    `warned`, and printed only once."""
    from pdmd.sample import unread_text  # imports torch

    model, folder = loaded(generation.model), request.out / generation.model.name
    prompts = [(f"prompt {prompt.id}", prompt.text) for prompt in generation.prompts.prompts]
    for warning in unread_text(model, prompts):
        if request.shard.rank == 0 and warning not in warned:
            warn(warning)
        warned.add(warning)
    generation = replace(generation, model=model, batch_size=1 if takes_no_batches(model) else generation.batch_size)
    try:
        return generate_and_time(generation, folder, progress, request.shard, _earlier_speed(folder))
    except Exception as error:
        activity = error.activity if isinstance(error, OutOfMemory) else "sampling" if out_of_memory(error) else None
        if activity not in ("sampling", "decoding"):
            raise
        raise UserError(f"out of memory during: {activity}; {_less_memory(generation)}") from error


def _less_memory(generation: Generation) -> str:
    """What to change so that a model's samples take less memory, as far as it is not done already."""
    if generation.batch_size > 1:
        return f"repeat the command with --batch-size {generation.batch_size // 2}"
    return f"{generation.model.name} makes one sample at a time; free some memory, or lower --height and --width"


def _earlier_speed(folder: Path) -> Speed | None:
    """The speed in the result that a folder holds, if it holds one."""
    try:
        return result.load(folder / "result.json").speed
    except UserError:
        return None


def _check_sizes(request: Request, networks: Mapping[str, Any]) -> None:
    """Raises UserError if only a test world's own metrics would measure a model, and they cannot read its size."""
    for model in request.models:
        reader, size = domain_of(model.domain).reader, getattr(model, "size", None)
        if reader is None or not isinstance(size, tuple) or not all(size) or size == reader.size:
            continue
        samples = Media(request.out / model.name, request.suite.name, model.name, model.domain, ())
        if all(spec(name).world for name in make_scorer(request, networks, model.domain).names(samples)):
            raise UserError(
                f"suite {request.suite.name} can measure {model.name} only at --height {reader.size[0]} --width "
                f"{reader.size[1]}; sample it at that size, or add --fetch for metrics that take any size"
            )


def _announce(request: Request, networks: Mapping[str, Any], folders: Sequence[Media]) -> None:
    """Log how each folder's files were matched. Raises UserError if a gate's metric cannot be measured."""
    for media in folders:
        names = make_scorer(request, networks, media.domain).names(media)
        for name in request.needed:
            if name not in names:
                raise UserError(
                    f"{media.folder}: there is a gate for {name!r}, but no such metric; {suggest(name, names)}"
                )
    if request.reports and not request.quiet:  # a comparison has logged it already
        for media in folders:
            log(f"{media.name}: {how_matched(media)}")


def _teacher_of_a_world(request: Request) -> str | None:
    """The first model that is a test world's teacher. The Fréchet distance compares the other models with it."""
    for model in request.models:
        if domain_of(model.domain).is_world and model.identity.get("kind") == "teacher":
            return model.name
    return None


def delete_reports(folder: Path) -> None:
    """Delete report.md and report.html, if they are there."""
    for name in ("report.md", "report.html"):
        (folder / name).unlink(missing_ok=True)


def load_networks(
    request: Request, matched: Sequence[Media], device: str | None = None, fetch: bool = True
) -> dict[str, Any]:
    """Load the networks that the metrics need, by name, on the `device` or else on the request's. Networks without
    weights are left out. Without `fetch`, nothing is downloaded even if the request allows it.

    The vision-language model is slow on a CPU and fills most of a small GPU, so on these devices it is loaded only if
    `request.weights` names it. Raises UserError for bad weights, and if VBench is asked for but is not installed or has
    no weights.
    """
    suite, weights, device = request.suite, request.weights, device or request.device
    domains = {model.domain for model in request.models} | {media.domain for media in matched}
    metrics: set[str] = set()
    for domain in domains:
        metrics.update(metrics_for(suite, domain), sample_metrics(suite, domain))
        if not domain_of(domain).is_world:
            metrics.add("content")  # a comparison needs it
    if not request.models and not any(media.has_seeds for media in matched):
        metrics = {name for name in metrics if not compares_seeds(name)}
    needed = {METRICS[name].network for name in metrics} - ({"raft"} if request.flow else set())
    if "qwen_vl" not in weights and not has_room(request.device):
        needed.discard("qwen_vl")
    names = [name for name in SOURCES if name in needed]
    if fetch and request.fetch:
        weights = {**weights, **fetch_missing(names, weights)}
    networks = {name: load(name, weights, device) for name in names}
    if request.dynamic_degree == "vbench" and "raft" in needed:
        if networks["raft"] is None:
            raise UserError(f"--dynamic-degree vbench: {absence('raft')}; get them with: {fetch_command('raft')}")
        from .features.vbench import VBench  # torchvision is slow to import, and only needed here

        networks["vbench"] = VBench(networks["raft"].path, device)
    networks |= load_shipped(needed, device)
    return {name: network for name, network in networks.items() if network is not None}


def has_room(device: str) -> bool:
    """Whether a device is a GPU of at least GPU_BYTES."""
    if not device.startswith("cuda"):
        return False
    import torch

    return torch.cuda.is_available() and torch.cuda.get_device_properties(device).total_memory >= GPU_BYTES


def make_scorer(request: Request, networks: Mapping[str, Any], domain: str) -> Motion | Images:
    """The scorer for a domain's samples. Raises UserError if the suite mixes metrics that need different scorers."""
    if not any(spec(name).of_flow for name in request.suite.metrics):
        return Images(request.suite, networks, request.command)
    if request.suite.compares_seeds:
        raise UserError(f"suite {request.suite.name} has metrics of optical flow and of seeds; make two suites of it")
    dis = dis_version(request.flow or domain_of(domain).flow)
    return Motion(request.suite, {"dis": dis, **networks}, request.command)


def measure(
    media: Media,
    scorer: Motion | Images,
    out: Path,
    base: Path | None = None,
    progress: Update = no_progress,
    reports: bool = True,
) -> Result:
    """Measure a folder of media and write its result into `out`, with reports if `reports` is set.

    `base` is the folder of the base model's result, which must exist already unless it is `out`. Raises UserError if
    nothing could be measured; items.csv then has the reason for each file.
    """
    dinov2 = scorer.content_encoder(media)

    def half(number: int) -> Update:
        """The progress of one of two steps that share a bar."""
        return lambda done, total: progress(number * total + done, 2 * total)

    scored = scorer.score(media, half(0) if dinov2 else progress)
    for item in scored.items:
        item.sha256 = media.checksum(item.file)
    if not scored.metrics:
        if not (out / "result.json").exists():  # else items.csv belongs to it
            write_text(out / "items.csv", items_csv(scored.items))
        raise UserError(f"{media.folder}: {nothing_measured(scored, scorer.names(media), media.folder == out)}")
    estimators = scorer.provenance(media)
    if dinov2:
        embed_middles(media, scored.items, dinov2, half(1), scorer.gathered)
        estimators["content"] = dinov2.provenance()
    encoder = scorer.world_encoder(media)
    if encoder and out != base:
        distance = world.against_base(scored, media, encoder, base, scorer.command)
        scored = replace(scored, outcomes=[*scored.outcomes, distance])
    left_out = {**media.left_out, **({"prompts": media.lacking} if media.lacking else {})}
    speed = {SPEED: asdict(media.speed)} if media.speed else {}
    measured = Result(
        schema_version=result.SCHEMA_VERSION,
        suite=media.suite,
        model=media.name,
        generation=media.record,
        provenance=provenance.record() | {"command": scorer.command} | speed | estimators,
        expected=media.prompts,
        metrics=scored.metrics,
        missing=scored.missing,
        problems=scored.problems | {name: {"left out": reason} for name, reason in left_out.items()},
    )
    write_result(measured, scored, reports, out)
    return measured


def nothing_measured(scored: Scored, tried: Sequence[str], generated: bool = False) -> str:
    """Why a folder has no value of any metric, and what to do. `tried` are the metrics whose networks are there, and
    `generated` says that this benchmark made the samples."""
    for metric in scored.missing:
        if metric.metric in tried:
            if generated:
                return f"{metric.reason}; check the model and the size of its samples"
            return f"{metric.reason}; correct the files, or leave them out"
    reasons = dict.fromkeys(metric.reason for metric in scored.missing if not spec(metric.metric).is_guard)
    advice = "add --fetch to download them" if can_run() else "install torch, which these networks need"
    return f"nothing could be measured: {', '.join(reasons)}; {advice}"


def write_result(measured: Result, scored: Scored, reports: bool, folder: Path) -> None:
    """Write the CSV files, the embeddings and the reports. result.json comes last, so it marks a complete result."""
    write_text(folder / "items.csv", items_csv(scored.items))
    if scored.prompts:
        names = [metric.name for metric in measured.metrics if spec(metric.name).by_prompt]
        write_text(folder / "prompts.csv", prompts_csv(scored.prompts, names))
    for file in embeddings.WORLD, embeddings.DINOV3, embeddings.DINOV2:
        embeddings.save(embeddings_of(scored.items, file), folder / file)
    if reports:
        write_reports(measured, folder)
    else:
        delete_reports(folder)  # they describe an earlier measurement
    result.save(measured, folder / "result.json")


def write_reports(measured: Result, folder: Path) -> None:
    """Write report.md with its picture, and report.html. The result's CSV files must be in the folder already."""
    saved = with_rows(folder / "result.json", measured)
    write_text(folder / "report.md", markdown(measured, write_picture(saved, folder)))
    write_text(folder / "report.html", results_page({measured.model: saved}, folder))
