"""Runs `pdmd compare` for two single files, or for two folders or saved results with --same-seed.

This check is for changes that should leave the samples nearly the same, such as caching or quantisation. Each sample of
the base is a reference, and the student's sample from the same prompt and seed has to look like it:

    pdmd compare before/cat.png after/cat.png
    pdmd compare before after --same-seed

This module finds the pairs of files, and ../same_seed/ judges each pair.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError, listed
from pdmd.media import frame_files
from pdmd.media.kinds import IMAGES, VIDEOS

from ..features.without import networks_left_out
from ..judging.gate_files import Gates
from ..results.saved import SavedResult, is_result, read_saved
from ..running.ignored_options import warn_of_ignored_weights
from ..same_seed.check import Pair, Rule, check_pair
from ..same_seed.pairs import (
    LPIPS_TRUNK,
    Pairs,
    check_all,
    files_of,
    pairs_of_results,
    pairs_of_table,
    require_samples,
    with_metrics,
)
from ..same_seed.result import SameSeedComparison
from ..samples.folder import Folder, read_folders, suite_for_folders
from ..samples.inventory import IMAGE_AMONG_CLIPS
from ..samples.sample_folder import SampleFolder
from ..suites import DIVERSITY, get_suite
from .ignored import NO_NETWORK, SAME_SEED, SAME_SEED_RESULTS, warn_of_settings, without_satisfied
from .pair.folders import pair_folders
from .pair.sides import check_not_above_results, suite_of

if TYPE_CHECKING:
    from ..running.request import Request

FOLDER = Path("bench", "same-seed")  # where the HTML page goes, unless --out names another folder


def compare_samples(
    sides: Sequence[Path],
    rule: Rule,
    gates: Gates | None = None,
    weights: Mapping[str, Path] | None = None,
    device: str = "cpu",
    fetch: bool = False,
    quiet: bool = False,
    out: Path | None = None,
    without: Sequence[str] = (),
    **settings: Any,
) -> SameSeedComparison:
    """Check two files, or every pair of two folders or results. Raises UserError for bad input.

    `rule` has the tolerance and the differences that may pass. `gates`, the user's file of limits, may add limits on
    PSNR, SSIM and LPIPS. `weights`, `device`, `fetch` and `without` are for the network of LPIPS. `settings` say how
    the files of folders are paired.
    """
    if gates and gates.has_suite_gates:
        keys = "min_psnr, min_ssim and max_lpips_to_base"
        raise UserError(
            f"gates {gates.source}: pairs from the same seed take only {keys}; give them a file of their own"
        )

    # Decide what to measure. Each `warn_of_` names the options that the user gave, but that have no effect here.
    warn_of_ignored_weights(weights or (), {LPIPS_TRUNK} - networks_left_out(without))
    if rule.has_metrics or gates or weights or fetch:  # any of these asks for PSNR, SSIM and LPIPS to be measured
        rule = replace(rule, limits=gates.pair_limits if gates else {})
        rule = with_metrics(rule, weights or {}, device, fetch, without)
    if rule.lpips is None:
        warn_of_settings({"device": device}, NO_NETWORK)

    # Check one pair, or all pairs.
    base_name, student_name = names_of(sides)
    if any(map(is_sample, sides)):
        _check_two_samples(sides, settings)
        checked = check_pair(Pair(student_name, sides[0], sides[1]), rule)
        return SameSeedComparison(base_name, student_name, rule, of_files=True, checks=[checked.as_check()])

    paired = pairs_in(sides, out or FOLDER, **settings)
    if settings and all(map(is_result, sides)):
        results = [read_saved(side) for side in sides]
        warn_of_settings(without_satisfied(settings, results), SAME_SEED_RESULTS)
    warn_of_settings(settings, SAME_SEED)
    checks = check_all(paired.pairs, rule, quiet)
    return SameSeedComparison(base_name, student_name, rule, checks=checks, caveats=paired.caveats, notes=paired.notes)


def is_sample(path: Path) -> bool:
    """Return whether a path is meant as one image or clip, and not as a folder, a result or an archive."""
    if path.exists():
        return path.is_file() and path.suffix.lower() not in (".json", ".npz", ".zip")
    return path.suffix.lower() in IMAGES | VIDEOS


def names_of(sides: Sequence[Path]) -> tuple[str, str]:
    """Return names for the base and the student: the shortest endings of their paths that differ.

    For example, runs/a/cat.png and runs/b/cat.png are called "a/cat.png" and "b/cat.png".
    """
    base, student = map(_path_parts, sides)
    depth = next((n for n in range(1, len(base) + 1) if base[-n:] != student[-n:]), 1)
    return "/".join(base[-depth:]), "/".join(student[-depth:])


def _path_parts(side: Path) -> tuple[str, ...]:
    """Return the parts of a side's absolute path, without the root. A result's JSON file is called by its folder."""
    path = side.parent if side.suffix == ".json" else side
    return path.absolute().parts[1:]


def _check_two_samples(sides: Sequence[Path], settings: Mapping[str, Any]) -> None:
    """Raise UserError if only one side is a single sample, or if a setting for folders is given.

    A folder of frames counts as a single clip.
    """
    base, student = sides
    for side, other in (base, student), (student, base):
        if other.exists() and not (is_sample(other) or frame_files(other)):
            raise UserError(f"{side} is a single file, but {other} is not; name two files, or two folders")
    for name, value in settings.items():
        if value:
            option = "names" if name == "name_patterns" else name
            raise UserError(f"--{option} is for folders, and two files are one pair; leave it out")


# The pairs in two folders or results. Files are paired by their names, as in any comparison.


def pairs_in(paths: Sequence[Path], out: Path, suite: str | None = None, clips: bool = False, **settings: Any) -> Pairs:
    """Return the pairs of the two `paths`, the base first. Each path is a folder of samples or a saved result.

    The `suite` decides whether clips or images are read, and is guessed from the paths by default. `settings` are
    fields of a benchmark Request.

    Raises UserError if there is no pair, if the seeds differ, or if a result's samples are gone.
    """
    from ..running.request import Request  # slow to import, and two files do not need it

    saved = {path: require_samples(read_saved(path)) for path in paths if is_result(path)}
    media = list({path.resolve(): path for path in paths if path not in saved}.values())  # each folder once
    if not media:
        return pairs_of_results(saved[paths[0]], saved[paths[1]])

    # Read the folders, and choose between clips and images. Nothing is measured, so the Request only matches files.
    for path in media:
        check_not_above_results(path)
    stored_samples = [sample for side in saved.values() for sample in side.samples]
    folders = read_folders([path for path in paths if path not in saved], stored_samples, bool(settings.get("images")))
    chosen_suite = get_suite(suite or suite_of(paths, folders), clips)
    if all(side.has_clips for side in saved.values()):
        chosen_suite = suite_for_folders(chosen_suite, list(folders.values()))
    request = Request(chosen_suite, models=(), out=out, media=media, folders=folders, reports=False, **settings)

    # Pair them. `announce` tells the user which files were found, and which are left out.
    pairs, matched = _pair_by_name(paths, saved, request)
    kind_is_settled = suite or saved  # a named suite or a saved result says whether clips or images are meant
    checks_images_too = not kind_is_settled and _images_beside_clips(folders[paths[0]], pairs)
    if not checks_images_too:
        request.announce(matched)
        return pairs
    request.announce([_without_images(folder) for folder in matched])
    return _with_image_pairs(pairs, paths, request)


def _pair_by_name(
    paths: Sequence[Path], saved: Mapping[Path, SavedResult], request: Request
) -> tuple[Pairs, list[SampleFolder]]:
    """Pair the files that the request's suite reads, and return the pairs with the folders of `request.media`. `saved`
    has the result of each path that is not a plain folder."""
    table, folders = pair_folders(paths, saved, request)
    folder_at = {folder.path.resolve(): folder for folder in folders}
    # For each side, a function that finds a sample's file.
    file_finders = [files_of(saved[path]) if path in saved else folder_at[path.resolve()].file_of for path in paths]
    pairs = pairs_of_table(table, paths, file_finders)
    left_out_notes = []
    for folder in folders:
        if reasons := [f"{file}: {reason}" for file, reason in folder.left_out.items()]:
            left_out_notes.append(f"left out of {folder.name}: {listed(reasons, '; ')}")
    return replace(pairs, notes=left_out_notes + pairs.notes), folders


def _without_images(folder: SampleFolder) -> SampleFolder:
    """Return a folder of clips whose inventory does not call its images left out, since they are checked next."""
    assert folder.inventory
    left_out = [entry for entry in folder.inventory.left_out if entry.reason is not IMAGE_AMONG_CLIPS]
    return replace(folder, inventory=replace(folder.inventory, left_out=left_out))


def _with_image_pairs(pairs: Pairs, paths: Sequence[Path], request: Request) -> Pairs:
    """Add the pairs of images to the `pairs` of clips, for a base's folder that has both kinds.

    An inference engine's tests keep the references of image and video models together, whereas a suite reads only one
    kind. If the images cannot be paired, each of the base's images is reported without a partner.
    """
    base, student = (request.folders[path] for path in paths)
    try:
        images, _ = _pair_by_name(paths, {}, replace(request, suite=DIVERSITY))  # reads images
    except UserError as error:
        without_partner = [Pair(name, base.path / name, None) for name in _images_beside_clips(base, pairs)]
        images = Pairs(without_partner, notes=[str(error)] if student.has_images else [])
    return Pairs(pairs.pairs + images.pairs, pairs.caveats + images.caveats, pairs.notes + images.notes)


def _images_beside_clips(base: Folder, clips: Pairs) -> list[str]:
    """Return the names of the images that the base's folder has beside its videos.

    An image that is named like a clip is that clip's preview, and is left out. The list is empty if pdmd generated the
    folder, or if its clips are folders of frames.
    """
    has_frame_folders = any(pair.reference.is_dir() for pair in clips.pairs)
    if base.record or has_frame_folders or not base.has_clips:
        return []
    clip_stems = {pair.reference.stem for pair in clips.pairs}
    return [file for file in base.images.files if file not in base.previews and Path(file).stem not in clip_stems]
