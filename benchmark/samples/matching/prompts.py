"""Finds the prompt and the seed of each sample in a folder, whichever tool made the folder.

This comes between listing the folder's images or clips (its `inventory`) and scoring them. The prompts are those of a
benchmark "suite", such as motion, or those in the user's own file. A suite has a set of prompts for each "domain":
"open" for real models, or one of pdmd's built-in test worlds. Unless the user names the domain, all sets are tried.

The entry point, `match`, tries six ways in this order, and each gives a Match:

1. The folder has a manifest.jsonl, which lists its samples, and a generation.json (its "record"), which says how they
   were made. pdmd writes both, and they say everything.
2. The folder has a user's manifest.jsonl, with the id, seed and file of each sample, and optionally its prompt. A row
   belongs to the suite if the suite has a prompt with that id, and with the same text if the row states one. If no row
   belongs to the suite, the manifest has its own prompts.
3. The user gives a pattern with --names, such as "{prompt}_{seed}". Its {prompt} may be a prompt's id or text.
4. The folder is the subfolder media/ of a folder that pdmd wrote, so the manifests one level up list its samples.
5. The files are named after prompts, such as a_red_fox_seed3.mp4. A name without a seed gets the suite's seed.
6. No prompt is known. Each file then counts as a separate prompt, unless the names show that several files are seeds of
   one prompt, as cat_0 and cat_1 are.
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import Any

from pdmd.errors import UserError, listed, warn
from pdmd.io.files import readable_name
from pdmd.io.prompt_files.prompt_set import Prompt, PromptSet, first_frames_record, prompts_record

from ...suites import NO_PROMPTS, Suite, load_prompts
from ..folder import Folder
from ..inventory import BEYOND_LIMIT, BEYOND_LIMIT_OF_OWN_PROMPTS, SAME_PROMPT_AND_SEED, UNMATCHED, Inventory, LeftOut
from ..manifest import NO_SEED, Sample, grouped
from ..record import GenerationRecord
from ..recorded import Manifests, are_reworded, with_recorded_prompts
from ..sample_folder import SampleFolder
from .file_names import names_of
from .name_pattern import NamePattern, ambiguity_warning, samples_by_pattern
from .named_prompts import named_after, prompts_by_line, prompts_named, states_ids
from .pairing import table_from_names

LAST_NUMBER = re.compile(r"\d+(?=\D*$)")


@dataclass(frozen=True)
class Match:
    """The outcome of one way of matching a folder's samples to prompts.

    domain     the domain of the prompts; NO_PROMPTS if no prompt is known
    how        the way in words, such as "by manifest"
    prompts    the prompt set that the samples belong to; None if they were not matched to a prompt set
    unmatched  the files that turn out to be no samples of these prompts
    record     the content of the folder's generation.json; empty if there is none
    """

    samples: Sequence[Sample]
    domain: str
    how: str
    prompts: PromptSet | None = None
    unmatched: Sequence[LeftOut] = ()
    record: Mapping[str, Any] = field(default_factory=dict)

    @property
    def made(self) -> GenerationRecord:
        """Return the `record` as typed fields."""
        return GenerationRecord.read(self.record)


@dataclass(frozen=True)
class _Wanted:
    """The prompts that a folder is matched to: the arguments of `match`, and the `prompt_sets` that they leave."""

    suite: Suite
    prompt_file: Path | None
    limit: int | None
    domain: str | None
    prompt_sets: Sequence[PromptSet]


def match(
    folder: Folder,
    suite: Suite,
    file: Path | None = None,
    limit: int | None = None,
    domain: str | None = None,
    alone: bool = True,
    others: Sequence[Folder] = (),
    pattern: NamePattern | None = None,
) -> SampleFolder:
    """Match a folder's samples to the prompts of a suite, and return the folder ready for scoring.

    file     the user's prompt file, which replaces the suite's prompts
    limit    only this many prompts count, from the first on
    domain   whose prompts to use. The default is the domain that most files belong to, and "open" in a tie
    alone    whether the folder is measured without being compared with another folder. Only then may a small folder
             without prompts, such as cat_0 and cat_1, count as the seeds of one prompt
    others   the folders that are measured too. Their names help to tell Unix times from seeds
    pattern  how the files are named, from --names

    Raises UserError for a folder without media, a damaged manifest, an unknown domain, and a folder whose record names
    other prompts.
    """
    inventory = folder.inventory("image" if suite.frames == 1 else "clip")
    domains = [domain] if domain else sorted(suite.prompt_files, key=lambda name: name != "open")  # "open" first
    if file:  # the user's list is the same in every domain, so the first domain would win the tie
        domains = domains[:1]
    prompt_sets = [load_prompts(suite, name, file) for name in domains if name != NO_PROMPTS]
    wanted = _Wanted(suite, file, limit, domain, prompt_sets)

    matched = None
    if folder.manifests:
        matched = _match_manifest(folder.manifests, wanted)
    elif pattern:
        matched = _match_pattern(folder.path, inventory.files, pattern, wanted)
    elif domain != NO_PROMPTS and folder.manifests_above:
        inventory, matched = _match_manifests_above(inventory, folder.manifests_above, wanted, folder.base_prompts)
    if matched is None:
        other_files = [file.path.name for other in others if other is not folder for file in other.listing.files]
        matched = _match_by_names(folder.path, inventory, wanted, alone, other_files)
    return _ready_for_scoring(folder.path, inventory, matched, wanted)


def how_matched(media: SampleFolder) -> str:
    """Return how a folder's samples were matched to prompts, and which prompts have no sample."""
    if media.domain == NO_PROMPTS:
        is_grouped = media.prompts < len(media.samples)
        together = f"grouped by name into {media.prompts}" if is_grouped else "each is measured by itself"
        return f"no prompt known: {together}"
    lacking = f"; of the prompts, {media.lacking}" if media.lacking else ""
    return f"matched {media.made.model.matched}{lacking}"


# Ways 1, 2 and 4: by a manifest


def _match_manifest(manifests: Manifests, wanted: _Wanted) -> Match:
    """Match a folder by its own manifest: a user's if there is no record (way 2), and otherwise pdmd's (way 1)."""
    rows, record = manifests.samples, manifests.record
    if record is None:
        in_sets = [_rows_in_set(rows, prompts) for prompts in wanted.prompt_sets]
        return _best_within_limit(in_sets, wanted.limit) or _with_own_prompts(rows, wanted.domain, "open")
    made = GenerationRecord.read(record)
    _check_record(manifests, made, wanted.suite, wanted.prompt_file, wanted.domain)
    if wanted.limit and made.prompts.stored:  # so that the later prompts do not count as missing
        record = record | {"prompts": {**made.prompts.stored, "n": min(made.prompts.n, wanted.limit)}}
    return Match(rows, str(made.model.domain), "by its own record", record=record)


def _match_manifests_above(
    inventory: Inventory, above: Manifests, wanted: _Wanted, base_prompts: Mapping[str, str]
) -> tuple[Inventory, Match | None]:
    """Way 4: return the inventory of a folder media/ with the prompts that are recorded `above` it, and its match.

    There is no match, and the inventory gets a note, if the manifests do not fit the files or the user's prompts.
    Nor is there a match if the recorded prompts are worded otherwise than the `base_prompts` of the folder to compare
    with. Prompts that differ would stop the comparison, whereas the file names can still be paired.
    """
    domain_above = str(GenerationRecord.read(above.record).model.domain)
    recorded = with_recorded_prompts(inventory, above)
    if recorded is None:
        problem = "does not list all of them"
    elif are_reworded(recorded.samples, base_prompts):
        problem = "words the base's prompts differently"
        inventory = replace(inventory, reworded=True)
    else:
        in_sets = [_rows_in_set(recorded.samples, prompts) for prompts in wanted.prompt_sets]
        in_one_set = _best_within_limit([match for match in in_sets if not match.unmatched], wanted.limit)
        if in_one_set or not wanted.prompt_file:
            return recorded, in_one_set or _with_own_prompts(recorded.samples, wanted.domain, domain_above)
        problem = f"has other prompts than {wanted.prompt_file}"
    note = (
        f"the files in {above.folder / 'media'} are matched by their names alone, since the manifest in the folder "
        f"above {problem}; to use that manifest, name {above.folder}"
    )
    return replace(inventory, notes=[note]), None


def _with_own_prompts(rows: Sequence[Sample], domain: str | None, default_domain: str) -> Match:
    """Return the match of rows that belong to no prompt set, and keep the prompts that they state."""
    if not any(row.prompt for row in rows):
        return Match(rows, NO_PROMPTS, "by manifest, without prompts")
    # These prompts need a real domain, even if the user has said that there are no prompts.
    real_domain = domain if domain and domain != NO_PROMPTS else default_domain
    return Match(rows, real_domain, "by manifest, with prompts of its own")


def _rows_in_set(rows: Sequence[Sample], prompts: PromptSet) -> Match:
    """Match a manifest's rows to one prompt set, by their ids. A row that states another text is left out."""
    texts = prompts.texts
    samples = []
    why_unmatched = {}
    for row in rows:
        if row.id not in texts:
            why_unmatched[row.file] = f"{prompts.file} has no prompt {row.id}"
        elif row.prompt and row.prompt.split() != texts[row.id].split():
            why_unmatched[row.file] = f"its prompt differs from the text of {row.id} in {prompts.file}"
        else:
            samples.append(replace(row, prompt=texts[row.id]))
    return Match(samples, prompts.domain, "by manifest", prompts, _unmatched(why_unmatched))


def _check_record(
    manifests: Manifests, made: GenerationRecord, suite: Suite, prompt_file: Path | None, domain: str | None
) -> None:
    """Raise UserError if a folder's record names another suite, domain or prompt file than the user has asked for."""
    folder = manifests.folder
    name, recorded_domain = made.suite.name or suite.name, str(made.model.domain)
    if made.only_samples:  # `pdmd sample` made the folder, so it suits any suite that reads its kind of samples
        has_images = made.media.frames == 1
        if has_images != (suite.frames == 1):
            kind = "images" if has_images else "clips"
            raise UserError(f"{folder} has {kind}, which suite {suite.name} does not measure; give --suite {name}")
    elif name != suite.name:
        raise UserError(f"--media {folder}: its generation.json names suite {name!r}, not {suite.name!r}")
    if domain not in (None, NO_PROMPTS, recorded_domain):
        raise UserError(f"--domain {domain}: the generation.json in {folder} names domain {recorded_domain!r}")
    recorded_texts = {row.id: row.prompt for row in manifests.samples}
    if prompt_file and not recorded_texts.items() <= load_prompts(suite, recorded_domain, prompt_file).texts.items():
        raise UserError(f"--prompts {prompt_file}: the generation.json in {folder} names other prompts")


# Way 3: by the user's pattern


def _match_pattern(folder: Path, files: Sequence[str], pattern: NamePattern, wanted: _Wanted) -> Match:
    """Read the files by the user's pattern, and match them to the prompt set that most of them name.

    If there is no such set, the samples have no known prompts. Raises UserError unless most files fit the pattern, and
    if they do not name the prompts of the user's own file.
    """
    readings = {file: pattern.read(file) for file in files}
    fitting = {file: reading for file, reading in readings.items() if reading}
    unfitting = [file for file in readings if file not in fitting]
    if len(unfitting) >= len(fitting):
        counted = f"{len(unfitting)} of the {len(files)} files in {folder}, such as {unfitting[0]}"
        advice = "; if these are another model's, give each model its own folder" if fitting else ""
        raise UserError(f"--names {pattern.written} does not fit {counted}{advice}")
    why_unmatched = dict.fromkeys(unfitting, "does not fit --names")

    samples = samples_by_pattern(fitting)
    texts = {sample.id: fitting[sample.file].prompt for sample in samples}
    matches = []
    for prompts in wanted.prompt_sets:
        known, how = _look_up_texts(texts, prompts, is_users_list=wanted.prompt_file is not None)
        rows = [replace(row, id=known[row.id].id, prompt=known[row.id].text) for row in samples if row.id in known]
        unknown = {row.file: f"{prompts.file} has no prompt {row.id}" for row in samples if row.id not in known}
        if len(rows) > len(unknown):  # most files name a prompt of this set
            matches.append(Match(rows, prompts.domain, how, prompts, _unmatched(why_unmatched | unknown)))
    if best := _best_within_limit(matches, wanted.limit):
        return best
    if warning := ambiguity_warning(pattern, fitting):
        warn(warning)
    if wanted.prompt_file:
        problem = f"it has no prompt {samples[0].id}, which --names finds in {folder}"
        raise UserError(f"--prompts {wanted.prompt_file}: {problem}")
    return Match(samples, NO_PROMPTS, "by --names, without prompts", unmatched=_unmatched(why_unmatched))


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


# Ways 5 and 6: by the names alone


def _match_by_names(
    folder: Path, inventory: Inventory, wanted: _Wanted, alone: bool, other_files: Sequence[str]
) -> Match:
    """Match files to the prompts that they are named after (way 5), or else to no known prompt (way 6)."""
    in_sets = [match_names(inventory.files, prompts, other_files) for prompts in wanted.prompt_sets]
    if best := _best_within_limit(in_sets, wanted.limit):
        return replace(best, samples=list(_with_seeds(best, wanted.suite)))
    if wanted.prompt_file:
        raise _unmatched_list_error(folder, inventory.files, wanted.prompt_file, wanted.prompt_sets[0])
    max_samples = len(wanted.suite.seeds) if alone else 1
    samples = table_from_names(inventory.samples, max_samples, other_files)
    return Match(samples, NO_PROMPTS, "no prompts: each file is an item of its own")


def match_names(files: Sequence[str], prompts: PromptSet, other_files: Sequence[str] = ()) -> Match:
    """Match files to the prompts that they are named after. The match may have no samples.

    `other_files` are those of the folder to compare with. A name that states no seed gets the seed 0 for now.
    """
    named = named_after(files, prompts.prompts, other_files)
    samples = []
    why_unmatched = {}
    all_have_ids = True
    for file in files:
        if file not in named:
            why_unmatched[file] = f"not named after a prompt of {prompts.file}"
        elif len({prompt.text for prompt in named[file].prompts}) > 1:
            several = ", ".join(prompt.id for prompt in named[file].prompts)
            why_unmatched[file] = f"fits several prompts ({several}); name the files after their ids"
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
    how = f"by prompt {'id' if all_have_ids else 'text'}"
    return Match(samples, prompts.domain, how, prompts, _unmatched(why_unmatched))


def _with_seeds(matched: Match, suite: Suite) -> Iterator[Sample]:
    """Yield the samples of a match. A sample whose name states no seed gets the suite's first seed for its prompt.

    Tools add a time or a random id to a name to keep several samples of one prompt apart. So such files get consecutive
    seeds, and are not refused as duplicates.
    """
    assert matched.prompts
    present = {sample.id for sample in matched.samples}
    next_seed = {prompt.id: suite.seeds_of(prompt)[0] for prompt in matched.prompts.prompts if prompt.id in present}
    names = names_of([sample.file for sample in matched.samples])
    for sample, name in zip(matched.samples, names, strict=True):
        if sample.states_seed:
            yield sample
            continue
        yield replace(sample, seed=next_seed[sample.id])
        if any(word.kind in ("time", "id") for word in name.words):
            next_seed[sample.id] += 1


def _unmatched_list_error(folder: Path, files: Sequence[str], prompt_file: Path, prompts: PromptSet) -> UserError:
    """Return the error for a user's prompt file that no file is named after. It suggests a pattern for --names."""
    problem = f"no file in {folder} is named after one of them, such as {prompts.prompts[0].id}.mp4"
    # Suggest the first file's name, with {prompt} for its last number: clip_007 gives clip_{prompt}.
    numbered = LAST_NUMBER.sub("{prompt}", PurePosixPath(files[0]).stem) if files else ""
    quoted = shlex.quote(numbered if "{prompt}" in numbered else "{prompt}")
    advice = f"if the files are numbered by line, add --names {quoted}, with {{prompt+1}} if they count from 0"
    return UserError(f"--prompts {prompt_file}: {problem}; {advice}")


# What all ways share


def _unmatched(why_by_file: Mapping[str, str]) -> list[LeftOut]:
    return [LeftOut(file, UNMATCHED, why) for file, why in why_by_file.items()]


def _best_within_limit(matches: Sequence[Match], limit: int | None) -> Match | None:
    """Choose among the matches of one folder to several prompt sets, and apply --limit.

    Each match is cut to the first `limit` prompts of its set, and the match with the most samples left is returned.
    The earlier match wins a tie. The result is None if no match has any samples left.
    """
    limited = []
    for match in matches:
        assert match.prompts
        prompts = replace(match.prompts, prompts=match.prompts.prompts[:limit])
        limited.append(_cut_to(replace(match, prompts=prompts), [prompt.id for prompt in prompts.prompts], limit))
    best = max(limited, key=lambda match: len(match.samples), default=None)
    return best if best and best.samples else None


def _cut_to(matched: Match, ids: Sequence[str], limit: int | None) -> Match:
    """Return the match with only the samples of the first `limit` of these prompts."""
    first_ids = set(ids[:limit])
    why = f"its prompt is not one of the first {limit}"
    reason = BEYOND_LIMIT if matched.prompts else BEYOND_LIMIT_OF_OWN_PROMPTS
    later = [LeftOut(sample.file, reason, why) for sample in matched.samples if sample.id not in first_ids]
    samples = [sample for sample in matched.samples if sample.id in first_ids]
    return replace(matched, samples=samples, unmatched=[*matched.unmatched, *later])


def _ready_for_scoring(folder: Path, inventory: Inventory, matched: Match, wanted: _Wanted) -> SampleFolder:
    """Turn a match into a SampleFolder: apply --limit, refuse duplicates, and note which prompts have no sample."""
    if not matched.prompts:  # a match with a prompt set has applied the limit already
        matched = _cut_to(matched, list(dict.fromkeys(sample.id for sample in matched.samples)), wanted.limit)

    # If several files have the same prompt and seed, there is no way to know which of them counts. The first stays a
    # sample, but is refused, which means that it counts as missing.
    samples = []
    refused = {}
    second_files = []
    for (_, seed), same in grouped(matched.samples, lambda sample: (sample.id, sample.seed)).items():
        first, *rest = same
        samples.append(first)
        if rest:
            names = ", ".join(sample.file for sample in same)
            refused[first.file] = f"seed {seed} comes {len(same)} times ({names}); keep one of them"
            why = f"has the same prompt and seed as {first.file}"
            second_files += [LeftOut(sample.file, SAME_PROMPT_AND_SEED, why) for sample in rest]
    inventory = inventory.with_samples(samples, [*matched.unmatched, *second_files])

    present = {sample.id for sample in samples}
    expected_ids = _expected_ids(matched.prompts, present) if matched.prompts else []
    prompt_count = len(expected_ids) or max(len(present), matched.made.prompts.n)
    lacking = [prompt_id for prompt_id in expected_ids if prompt_id not in present]
    record = _record(folder, wanted.suite, matched)
    if inventory.reworded:
        record["model"]["reworded_prompts"] = True
    return SampleFolder(
        path=folder,
        suite=wanted.suite.name,
        name=readable_name(folder.resolve().name),
        domain=matched.domain,
        samples=samples,
        prompts=prompt_count,
        seeds=len(matched.made.suite.seeds),
        clips=wanted.suite.frames is None,
        record=record,
        refused=refused,
        left_out=inventory.stored_reasons(),
        lacking=f"{len(lacking)} of {prompt_count} have no sample: {listed(lacking)}" if lacking else "",
        inventory=inventory,
    )


def _expected_ids(prompts: PromptSet, present: Set[str]) -> list[str]:
    """Return the ids of the prompts that should have a sample. `present` are the ids that have one.

    Usually these are all prompts. But a list may repeat a text, or have several captions for one clip. Once one of
    these duplicates has a sample, the others are not expected.
    """
    covered = {prompt.file or prompt.text for prompt in prompts.prompts if prompt.id in present}
    return [p.id for p in prompts.prompts if p.id in present or (p.file or p.text) not in covered]


def _record(folder: Path, suite: Suite, matched: Match) -> dict[str, Any]:
    """Return what a result stores about the origin of the samples.

    That is the folder's generation.json if it has one, and otherwise the suite and its prompts. In both cases the entry
    "model" describes the folder.
    """
    name = readable_name(folder.resolve().name)
    path = readable_name(str(folder.resolve()))
    model = {"name": name, "kind": "media", "path": path, "domain": matched.domain, "matched": matched.how}
    if matched.record:
        record = {**matched.record, "model": model | {"made_by": matched.made.model.stored}}
        if matched.made.only_samples:  # `pdmd sample` made the folder, so its record names no suite yet
            record["suite"] = {**matched.made.suite.stored, "name": suite.name, "version": suite.version}
        return record
    record = {"suite": {"name": suite.name, "version": suite.version}, "model": model, "prompts": {}}
    if suite.compares_seeds and not suite.is_fallback:
        record["suite"]["named"] = True
    if matched.prompts:
        record |= {"prompts": prompts_record(matched.prompts)} | first_frames_record(matched.prompts)
    return record
