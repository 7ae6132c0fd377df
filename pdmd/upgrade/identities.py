"""Computes the checksums that earlier releases have recorded for the same files, so that their records still match.

An "identity" is the dict of a teacher's checksums and settings. A checksum cannot be converted when its record is read,
since that needs the files. So these functions take the loaded `teacher`, or the PipelineFolder with its `files`. Most
are generators, because each further checksum may have to read weights.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

Entries = dict[str, Any]
#: The pipelines that count their guidance_scale from 0, and whose `guidance` was that number up to 0.18.0. Their
#: identity has the key GUIDANCE_OFFSET, so that a record of today cannot be taken for such a record.
RECOUNTED_GUIDANCE = ("Krea2Pipeline", "ZImageOmniPipeline")
GUIDANCE_OFFSET = "guidance_offset"


def recounted_guidance(class_name: str, recorded: Any) -> float | None:
    """Return the CFG scale of a teacher whose `recorded` identity has its pipeline's guidance_scale; else None."""
    if class_name not in RECOUNTED_GUIDANCE or not isinstance(recorded, dict) or GUIDANCE_OFFSET in recorded:
        return None
    scale = (recorded.get("settings") or {}).get("guidance")
    return scale + 1.0 if isinstance(scale, int | float) and scale not in (0, 1) else None


def identities_of(teacher: Any) -> Iterator[Entries]:
    """Yield each identity that a release may have recorded for this teacher, beginning with today's."""
    identity = teacher.identity()
    yield identity
    earlier = {key: value for key, value in identity.items() if key != GUIDANCE_OFFSET}
    if GUIDANCE_OFFSET in identity:
        stated = identity["settings"]
        scale = stated["guidance"] if stated["guidance"] in (0, 1) else round(stated["guidance"] - 1, 9)
        earlier["settings"] = stated | {"guidance": scale}
        yield earlier
    for entries in earlier_identities(teacher):
        yield earlier | entries


def earlier_identities(teacher: Any) -> Iterator[Entries]:
    """Yield the entries in which a teacher's identity differed. Each dict, laid over today's identity, gives one that
    a run, a student or a result may have recorded."""
    if teacher.kind == "module":
        yield from _with_compiled_names(teacher)
    elif teacher.kind == "unconditional":
        yield _with_all_variants(teacher)
    elif _is_pipeline(teacher):
        for entries in _of_pipeline(teacher):
            yield entries
            if teacher.family == "stock" and (guidance := _guidance_as_in_pipeline(teacher)):
                yield entries | guidance


def earlier_identities_of_model(model: Any) -> Iterator[Entries]:
    """Yield the same for a model that is sampled. A student has its own weights, so only its configuration differed."""
    teacher = getattr(model, "teacher", None)
    if not hasattr(teacher, "kind"):  # the user's own model, or a pipeline with its own sampler
        return
    if model.identity.get("kind") != "student":
        yield from earlier_identities(teacher)
    elif _is_pipeline(teacher) and (entries := _with_all_configurations(teacher)):
        yield entries


def earlier_weights_sha256s(files: Any) -> Iterator[str]:
    """Yield the two earlier hashes of a pipeline's weights, which also covered weights that are not loaded.

    The first covers all downloaded safetensors of the pipeline's parts, and the second all those in its folder.
    """
    names = [name for name in files.names if name.endswith(".safetensors") and (files.path / name).is_file()]
    yield files.sha256_of(name for name in names if name.rpartition("/")[0] in files.loaded_folders)
    yield files.sha256_of(names)


def earlier_encoder_files(part: Path) -> list[Path]:
    """Return the files of a text encoder or tokenizer that the keys of cached embeddings covered, loaded or not."""
    return sorted(file for file in part.glob("*") if file.is_file())


def _is_pipeline(teacher: Any) -> bool:
    return hasattr(teacher, "configuration_entry")  # a user's own subclass of Teacher has the kind "pipeline" too


def _of_pipeline(teacher: Any) -> Iterator[Entries]:
    """Yield ever older entries: the configuration's hash, then also the LoRA files, and then also the weights' hash."""
    entries = _with_all_configurations(teacher)
    yield entries
    if loras := _loras_by_bare_name(teacher.fine_tune):
        entries = entries | loras
        yield entries
    for sha256 in earlier_weights_sha256s(teacher.source.files):
        yield entries | {"sha256": sha256}


def _with_all_configurations(teacher: Any) -> Entries:
    """A pipeline's hash covered the configuration files of all its folders, and no chat template."""
    files = teacher.source.files
    return dict(teacher.configuration_entry(files.options_sha256(name for name in files.names if "/" in name)))


def _loras_by_bare_name(fine_tune: Entries | None) -> Entries:
    """LoRA files were recorded without PEFT's configuration, and of several files with one name, only the last.

    Those releases made no copy of a transformer for each LoRA, and read no alpha from a header. A teacher with either
    is another model than theirs, so it must not match.
    """
    if not fine_tune or fine_tune.keys() & {"own_copies", "header_alphas"}:
        return {}
    by_name = {Path(name).name: checksum for name, checksum in fine_tune["files"].items()}
    return {"fine_tune": {"strength": fine_tune["strength"], "files": by_name}}


def _guidance_as_in_pipeline(teacher: Any) -> Entries:
    """The first build of 0.4.0 recorded the pipeline's own guidance_scale, and 0 if guidance was off. That differs from
    today's record if guidance is off, or if the pipeline turns it off at 0 and not at 1."""
    guidance, convention = teacher.guidance_by_expert[0], teacher.guidance_convention
    is_off = guidance in (0.0, 1.0)
    if not is_off and not convention.offset:
        return {}
    scale = 0.0 if is_off else max(0.0, guidance - convention.offset)
    return {"settings": teacher.settings.stated | {"guidance": scale}, "guidance_off": 0.0}


def _with_all_variants(teacher: Any) -> Entries:
    """A U-Net's hash covered all variants of the weights in its folder, such as fp16."""
    first = teacher.folder / teacher.source.files.unet_weights[0]
    return {"sha256": teacher.sha256_of(sorted(first.parent.glob(f"diffusion_pytorch_model*{first.suffix}")))}


def _with_compiled_names(teacher: Any) -> Iterator[Entries]:
    """In 0.5.0, a module's hash covered torch.compile's prefix in the names of its layers."""
    if any("_orig_mod." in name for name in teacher.net.state_dict()):
        yield {"sha256": teacher.sha256_of_weights(ignored_prefix="")}
