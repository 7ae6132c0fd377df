"""Matches a folder's images or videos to the prompts of a suite, whichever tool made them. The folder is only read.

Five ways of matching are tried, in this order:

1. The folder has a manifest.jsonl and a generation.json, as `pdmd bench` writes them. These files say everything.
2. The folder has a manifest.jsonl with the id, seed and file of each sample, and optionally its prompt. A row belongs
   to the suite if the suite has a prompt with that id, and with the same text if the row states one. If no row belongs
   to the suite, the manifest has its own prompts.
3. The user gives a pattern with --names (name_pattern.py). Its {prompt} may be the id or the text of a suite's prompt.
4. The files are named after prompts (named_prompts.py). A name without a seed gets the suite's seed.
5. No prompt is known. Each file then counts as a separate prompt, unless the names show that several files are seeds of
   one prompt (pairing.py).

A suite has a set of prompts for each domain. Unless the user names the domain, all these sets are tried.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import Any

from pdmd.errors import UserError, listed, warn
from pdmd.io.files import readable_name
from pdmd.prompt_files.prompt_set import Prompt, PromptSet, first_frames_record, prompts_record

from ...suites import NO_PROMPTS, ONLY_SAMPLES, Suite, load_prompts
from ..manifest import NAME, NO_SEED, Sample, grouped, is_foreign, read_manifest, with_relative_paths
from ..not_samples import sample_files
from ..sample_folder import SampleFolder, read_record
from .file_names import names_of
from .name_pattern import NamePattern, ambiguity_warning, samples_by_pattern
from .named_prompts import named_after, prompts_by_line, prompts_named, states_ids
from .pairing import table_from_names

LAST_NUMBER = re.compile(r"\d+(?=\D*$)")


@dataclass(frozen=True)
class Match:
    """The outcome of one way of matching a folder's files to prompts.

    domain    the domain of the prompts; NO_PROMPTS if no prompt is known
    how       the way in words, such as "by manifest"
    prompts   the prompt set that the samples belong to; None if they were not matched to a prompt set
    left_out  why a file is not a sample, by file name
    record    the content of the folder's generation.json; empty if there is none
    """

    samples: Sequence[Sample]
    domain: str
    how: str
    prompts: PromptSet | None = None
    left_out: Mapping[str, str] = field(default_factory=dict)
    record: Mapping[str, Any] = field(default_factory=dict)


def match(
    folder: Path,
    suite: Suite,
    file: Path | None = None,
    limit: int | None = None,
    domain: str | None = None,
    alone: bool = True,
    others: Sequence[Path] = (),
    pattern: NamePattern | None = None,
) -> SampleFolder:
    """Match a folder's files to the prompts of a suite, and return the folder ready for scoring.

    file     the user's prompt file, which replaces the suite's prompts
    limit    only this many prompts count, from the first on
    domain   whose prompts to use. The default is the domain that most files belong to, and "open" in a tie
    alone    whether the folder is measured without being compared with another folder. Only then may a small folder
             without prompts, such as cat_0 and cat_1, count as the seeds of one prompt
    others   the folders that are measured too. If one lies inside this folder, its files are skipped
    pattern  how the files are named, from --names

    The result names two kinds of files that are not measured. A file is `left_out` if it is no sample of these prompts.
    It is `refused` if another file has the same prompt and seed, and that sample then counts as missing.

    Raises UserError for a folder without media, a damaged manifest, an unknown domain, and a folder whose record names
    other prompts.
    """
    if not folder.is_dir():
        raise UserError(f"{folder}: there is no such folder")
    matched = _match_folder(folder, suite, file, limit, domain, alone, others, pattern)
    samples, refused = _once_each(matched.samples)
    if not matched.prompts:  # a match with a prompt set has applied the limit already
        ids = list(dict.fromkeys(sample.id for sample in samples))
        first_ids = set(ids[:limit])
        samples = [sample for sample in samples if sample.id in first_ids]
    present = {sample.id for sample in samples}
    expected_ids = _expected_ids(matched.prompts, present) if matched.prompts else []
    if expected_ids:
        prompt_count = len(expected_ids)
    else:
        recorded_count = matched.record.get("prompts", {}).get("n", 0)
        prompt_count = max(len(present), recorded_count)
    lacking = [prompt_id for prompt_id in expected_ids if prompt_id not in present]
    record = _record(folder, suite, matched)
    return SampleFolder(
        path=folder,
        suite=suite.name,
        name=record["model"]["name"],
        domain=matched.domain,
        samples=samples,
        prompts=prompt_count,
        seeds=len(matched.record.get("suite", {}).get("seeds", [])),
        clips=suite.frames is None,
        record=record,
        refused=refused,
        left_out=matched.left_out,
        lacking=f"{len(lacking)} of {prompt_count} have no sample: {listed(lacking)}" if lacking else "",
    )


def _expected_ids(prompts: PromptSet, present: Set[str]) -> list[str]:
    """Return the ids of the prompts that should have a sample. `present` are the ids that have one.

    Usually these are all prompts. But a list may repeat a text, or have several captions for one clip. Once one of
    these duplicates has a sample, the others are not expected.
    """
    covered = {prompt.file or prompt.text for prompt in prompts.prompts if prompt.id in present}
    return [p.id for p in prompts.prompts if p.id in present or (p.file or p.text) not in covered]


def how_matched(media: SampleFolder) -> str:
    """Return a line for the log that says how many files belong to how many prompts, and how they were matched."""
    files = len(media.samples)
    if media.domain == NO_PROMPTS:
        together = f"grouped by name into {media.prompts}" if media.prompts < files else "each is measured by itself"
        noun = "file" if files == 1 else "files"
        return f"{files} {noun}, no prompt known: {together}"
    lacking = f"; of the prompts, {media.lacking}" if media.lacking else ""
    return f"{files} of {files + len(media.left_out)} files matched {media.record['model']['matched']}{lacking}"


def _match_folder(
    folder: Path,
    suite: Suite,
    prompt_file: Path | None,
    limit: int | None,
    domain: str | None,
    alone: bool,
    others: Sequence[Path],
    pattern: NamePattern | None,
) -> Match:
    """Try the five ways of the module's docstring in order. The arguments are those of `match`."""
    domains = [domain] if domain else sorted(suite.prompt_files, key=lambda name: name != "open")  # "open" first
    prompt_sets = [load_prompts(suite, name, prompt_file) for name in domains if name != NO_PROMPTS]

    # Ways 1 and 2: a manifest
    manifest = folder / "manifest.jsonl"
    if manifest.is_file() and not is_foreign(manifest):  # another tool's log may have the same name
        rows = read_manifest(manifest)
        record = read_record(folder)
        if record is not None:
            _check_record(folder, record, suite, prompt_file, domain)
            return _match_record(rows, record, limit)
        # A manifest with its own prompts needs a real domain, even if the user has said that there are no prompts.
        fallback_domain = (domain or "open").replace(NO_PROMPTS, "open")
        return _match_rows(with_relative_paths(folder, rows), prompt_sets, limit, fallback_domain)

    # Way 3: the user's pattern
    media = sample_files(folder, images=suite.frames == 1, others=others)
    if pattern:
        by_pattern = _match_pattern(
            folder, media.files, pattern, prompt_sets, limit, is_users_list=prompt_file is not None
        )
        if prompt_file and not by_pattern.prompts:
            unknown = by_pattern.samples[0].id
            raise UserError(f"--prompts {prompt_file}: it has no prompt {unknown}, which --names finds in {folder}")
        return replace(by_pattern, left_out={**media.left_out, **by_pattern.left_out})

    # Way 4: files that are named after prompts
    other_files = _files_of_other_folders(folder, others)
    by_names = _best_within_limit([match_names(media.files, prompts, other_files) for prompts in prompt_sets], limit)
    if by_names:
        samples = list(_with_seeds(by_names, suite))
        return replace(by_names, samples=samples, left_out={**media.left_out, **by_names.left_out})
    if prompt_file:
        raise _unmatched_list_error(folder, media.files, prompt_file, prompt_sets[0])

    # Way 5: no prompts
    samples = [Sample(str(path), "", 0, str(path), why=NAME) for path in media.files]  # the path is the id for now
    samples = table_from_names(samples, max_samples=len(suite.seeds) if alone else 1, other_files=other_files)
    return Match(samples, NO_PROMPTS, "no prompts: each file is an item of its own", left_out=media.left_out)


def _match_record(rows: Sequence[Sample], record: dict[str, Any], limit: int | None) -> Match:
    """Return the match of a folder that pdmd wrote.

    This also lowers the number of prompts in `record` to `limit`, so that the later prompts do not count as missing.
    """
    stated_prompts = record.get("prompts")
    if limit and stated_prompts:
        record["prompts"] = stated_prompts | {"n": min(stated_prompts.get("n", 0), limit)}
    return Match(rows, _domain(record), "by its own record", record=record)


def _unmatched_list_error(
    folder: Path, files: Sequence[PurePosixPath], prompt_file: Path, prompts: PromptSet
) -> UserError:
    """Return the error for a user's prompt file that no file is named after. It suggests a pattern for --names."""
    problem = f"no file in {folder} is named after one of them, such as {prompts.prompts[0].id}.mp4"
    # Suggest the first file's name, with {prompt} for its last number: clip_007 gives clip_{prompt}.
    numbered = LAST_NUMBER.sub("{prompt}", PurePosixPath(files[0]).stem) if files else ""
    quoted = shlex.quote(numbered if "{prompt}" in numbered else "{prompt}")
    advice = f"if the files are numbered by line, add --names {quoted}, with {{prompt+1}} if they count from 0"
    return UserError(f"--prompts {prompt_file}: {problem}; {advice}")


def _files_of_other_folders(folder: Path, others: Sequence[Path]) -> list[str]:
    """Return the names of the files in the other folders. Files that are inside this folder too are left out."""
    this_folder = folder.resolve()
    other_folders = {other.resolve() for other in others}
    other_folders.discard(this_folder)
    names = []
    for other in other_folders:
        names += [file.name for file in other.rglob("*") if this_folder not in file.parents]
    return names


def _domain(record: Mapping[str, Any]) -> str:
    return str(record["model"].get("domain", "open"))


def _prompts_sha256(record: Mapping[str, Any]) -> Any:
    return record.get("prompts", {}).get("sha256")


def _check_record(
    folder: Path, record: Mapping[str, Any], suite: Suite, prompt_file: Path | None, domain: str | None
) -> None:
    """Raise UserError if a folder's record names another suite, domain or prompt file than the user has asked for."""
    name = record.get("suite", {}).get("name", suite.name)
    if record.get(ONLY_SAMPLES):
        has_images = record.get("media", {}).get("frames") == 1
        if has_images != (suite.frames == 1):
            kind = "images" if has_images else "clips"
            raise UserError(f"{folder} has {kind}, which suite {suite.name} does not measure; give --suite {name}")
    elif name != suite.name:
        raise UserError(f"--media {folder}: its generation.json names suite {name!r}, not {suite.name!r}")
    if domain not in (None, NO_PROMPTS, _domain(record)):
        raise UserError(f"--domain {domain}: the generation.json in {folder} names domain {_domain(record)!r}")
    if prompt_file and load_prompts(suite, _domain(record), prompt_file).sha256 != _prompts_sha256(record):
        raise UserError(f"--prompts {prompt_file}: the generation.json in {folder} names other prompts")


def _record(folder: Path, suite: Suite, matched: Match) -> dict[str, Any]:
    """Return what a result stores about the origin of the samples.

    That is the folder's generation.json if it has one, and otherwise the suite and its prompts. In both cases the entry
    "model" describes the folder.
    """
    name = readable_name(folder.resolve().name)
    path = readable_name(str(folder.resolve()))
    model = {"name": name, "kind": "media", "path": path, "domain": matched.domain, "matched": matched.how}
    if matched.record:
        record = {**matched.record, "model": model | {"made_by": matched.record["model"]}}
        if record.get(ONLY_SAMPLES):
            record["suite"] = record.get("suite", {}) | {"name": suite.name, "version": suite.version}
        return record
    record = {"suite": {"name": suite.name, "version": suite.version}, "model": model, "prompts": {}}
    if matched.prompts:
        record |= {"prompts": prompts_record(matched.prompts)} | first_frames_record(matched.prompts)
    return record


def _once_each(samples: Sequence[Sample]) -> tuple[list[Sample], dict[str, str]]:
    """Return one sample for each id and seed, and the reasons for refusing some of these samples, by file name.

    If several files have the same id and seed, there is no way to know which of them counts. The first file then stays
    in the list, but is refused, which means that its sample counts as missing.
    """
    files = grouped(samples, lambda sample: (sample.id, sample.seed))
    refused = {}
    for (_, seed), same in files.items():
        if len(same) > 1:
            names = ", ".join(sample.file for sample in same)
            refused[same[0].file] = f"seed {seed} comes {len(same)} times ({names}); keep one of them"
    return [same[0] for same in files.values()], refused


def _match_rows(rows: Sequence[Sample], prompt_sets: Sequence[PromptSet], limit: int | None, domain: str) -> Match:
    """Match a manifest's rows to the prompt set that most of them belong to.

    If no row belongs to any set, the rows keep the prompts that they state, and these count as prompts of `domain`.
    """
    best = _best_within_limit([_rows_in_set(rows, prompts) for prompts in prompt_sets], limit)
    if best:
        return best
    if any(row.prompt for row in rows):
        return Match(rows, domain, "by manifest, with prompts of its own")
    return Match(rows, NO_PROMPTS, "by manifest, without prompts")


def _rows_in_set(rows: Sequence[Sample], prompts: PromptSet) -> Match:
    """Match a manifest's rows to one prompt set, by their ids. A row that states another text is left out."""
    texts = {prompt.id: prompt.text for prompt in prompts.prompts}
    samples = []
    left_out = {}
    for row in rows:
        if row.id not in texts:
            left_out[row.file] = f"{prompts.file} has no prompt {row.id}"
        elif row.prompt and row.prompt.split() != texts[row.id].split():
            left_out[row.file] = f"its prompt differs from the text of {row.id} in {prompts.file}"
        else:
            samples.append(replace(row, prompt=texts[row.id]))
    return Match(samples, prompts.domain, "by manifest", prompts, left_out)


def _match_pattern(
    folder: Path,
    files: Sequence[PurePosixPath],
    pattern: NamePattern,
    prompt_sets: Sequence[PromptSet],
    limit: int | None,
    is_users_list: bool,
) -> Match:
    """Read the files by the user's pattern, and match them to the prompt set that most of them name.

    If there is no such set, the samples have no known prompts. Raises UserError unless most files fit the pattern.
    """
    readings = {str(file): pattern.read(str(file)) for file in files}
    fitting = {file: reading for file, reading in readings.items() if reading}
    unfitting = [file for file in readings if file not in fitting]
    if len(unfitting) >= len(fitting):
        counted = f"{len(unfitting)} of the {len(files)} files in {folder}, such as {unfitting[0]}"
        advice = "; if these are another model's, give each model its own folder" if fitting else ""
        raise UserError(f"--names {pattern.written} does not fit {counted}{advice}")
    left_out = dict.fromkeys(unfitting, "does not fit --names")

    samples = samples_by_pattern(fitting)
    texts = {sample.id: fitting[sample.file].prompt for sample in samples}
    matches = []
    for prompts in prompt_sets:
        known, how = _look_up_texts(texts, prompts, is_users_list)
        rows = [replace(row, id=known[row.id].id, prompt=known[row.id].text) for row in samples if row.id in known]
        unknown = {row.file: f"{prompts.file} has no prompt {row.id}" for row in samples if row.id not in known}
        if len(rows) > len(unknown):  # most files name a prompt of this set
            matches.append(Match(rows, prompts.domain, how, prompts, left_out | unknown))
    best = _best_within_limit(matches, limit)
    if best:
        return best
    if warning := ambiguity_warning(pattern, fitting):
        warn(warning)
    return Match(samples, NO_PROMPTS, "by --names, without prompts", left_out=left_out)


def _look_up_texts(texts: Mapping[str, str], prompts: PromptSet, is_users_list: bool) -> tuple[dict[str, Prompt], str]:
    """Return the prompt for each sample id, and how the prompts were found, in words.

    `texts` has what {prompt} matched in the file names, by sample id. That is usually a prompt's id or text. With the
    user's own list of prompts, it may also be the number of a line. Line numbers are tried if no id or text was found,
    or if the list states no ids.
    """
    by_name = prompts_named(texts, prompts.prompts)
    may_be_line_numbers = is_users_list and (not by_name or not states_ids(prompts.prompts))
    if may_be_line_numbers:
        first_line, by_line = prompts_by_line(texts, prompts.prompts)
        if by_line and by_line != by_name:
            return by_line, f"by --names, with the prompts numbered from {first_line}"
    return by_name, "by --names"


def _best_within_limit(matches: Sequence[Match], limit: int | None) -> Match | None:
    """Choose among the matches of one folder to several prompt sets, and apply --limit.

    Each match is cut to the first `limit` prompts of its set, and the match with the most samples left is returned.
    The earlier match wins a tie. The result is None if no match has any samples left.
    """
    limited = []
    for match in matches:
        assert match.prompts
        prompts = replace(match.prompts, prompts=match.prompts.prompts[:limit])
        first_ids = {prompt.id for prompt in prompts.prompts}
        samples = [sample for sample in match.samples if sample.id in first_ids]
        later_files = [sample.file for sample in match.samples if sample.id not in first_ids]
        left_out = {**match.left_out, **dict.fromkeys(later_files, f"its prompt is not one of the first {limit}")}
        if samples:
            limited.append(replace(match, samples=samples, prompts=prompts, left_out=left_out))
    return max(limited, key=lambda match: len(match.samples), default=None)


def match_names(files: Sequence[PurePosixPath], prompts: PromptSet, other_files: Sequence[str] = ()) -> Match:
    """Match files to the prompts that they are named after. The match may have no samples.

    `other_files` are those of the folder to compare with. A name that states no seed gets the seed 0 for now.
    """
    named = named_after([str(file) for file in files], prompts.prompts, other_files)
    samples = []
    left_out = {}
    all_have_ids = True
    for file in map(str, files):
        if file not in named:
            left_out[file] = f"not named after a prompt of {prompts.file}"
        elif len({prompt.text for prompt in named[file].prompts}) > 1:
            several = ", ".join(prompt.id for prompt in named[file].prompts)
            left_out[file] = f"fits several prompts ({several}); name the files after their ids"
        else:
            prompt, seed = named[file].prompts[0], named[file].seed
            # Whether the name has the prompt's id or its text only decides the words in `why` and `how`. In a list of
            # captions, `prompt.file` is the clip that a caption describes, and its name counts as an id too.
            has_id = prompt.id in file or PurePosixPath(file).stem in prompt.file
            all_have_ids = all_have_ids and has_id
            why = "prompt id" if has_id else "prompt text"
            if seed is None:
                why += NO_SEED
            samples.append(Sample(prompt.id, prompt.text, seed or 0, file, why=why))
    return Match(samples, prompts.domain, f"by prompt {'id' if all_have_ids else 'text'}", prompts, left_out)


def _with_seeds(matched: Match, suite: Suite) -> Iterator[Sample]:
    """Yield the samples of a match. A sample whose name states no seed gets the suite's first seed for its prompt.

    Tools add a time or a random id to a name to keep several samples of one prompt apart. So such files get consecutive
    seeds, and are not refused as duplicates.
    """
    assert matched.prompts
    next_seed = {prompt.id: suite.seeds_of(prompt)[0] for prompt in matched.prompts.prompts}
    names = names_of([sample.file for sample in matched.samples])
    for sample, name in zip(matched.samples, names, strict=True):
        if sample.states_seed:
            yield sample
            continue
        yield replace(sample, seed=next_seed[sample.id])
        if any(word.kind in ("time", "id") for word in name.words):
            next_seed[sample.id] += 1
