"""The entry point of `pdmd compare` and `pdmd.compare`, which chooses how to compare a base model with its student.

Each side is a folder of samples, a result that a benchmark has saved, an archive of images, or a single file. The first
row that applies decides:

    input                                    kind of comparison
    two single files, or --same-seed         same seed: each sample should nearly equal its reference (same_seed.py)
    an .npz or a .zip, or --as sets          as sets: two distributions of images, without a verdict (sets.py)
    files that pair up by prompt or by name  by prompt, the usual kind: gates judge each metric's loss (by_prompt.py)
    two folders of images without pairs      as sets

`settings` are the other options, by their names in Python, such as suite, weights and device. They say how folders
are measured.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.errors import UserError

from ..features import load
from ..features.weights import check_in_reach
from ..features.without import check_keeps_dinov2, networks_left_out
from ..judging.align.pair_checks import NoPairsError, OnlyCountersError, OtherFormatError
from ..judging.comparison import Comparison
from ..judging.gate_files import Gates, read_gates
from ..judging.votes import Ballots
from ..metrics.sets.pairs import MIN_IMAGES
from ..results.saved import is_result
from ..running.ignored_options import warn_of_ignored_weights
from ..same_seed.check import Rule
from ..same_seed.result import SameSeedComparison
from ..samples.folder import Folder, read_folders
from ..suites import DIVERSITY
from .archives import is_archive
from .by_prompt import compare_sides
from .ignored import SETS, warn_of_settings
from .same_seed import compare_samples, is_sample

if TYPE_CHECKING:
    from ..unpaired.result import SetComparison

#: The settings that only a comparison of pairs can follow.
NEED_PAIRS = "name_patterns", "downscale", "metrics"
OTHER_NAMES = (
    "The files were not paired, because their names have nothing in common. For a verdict, use --names, or name the "
    "files alike (docs/evaluate.md#name-your-files)."
)
OTHER_SIZES = (
    "The files were not paired, because they share only their numbers, and differ in size. If they do show the same "
    "prompts, add --downscale to get a verdict."
)


def choose_kind_and_compare(
    base: Path,
    student: Path,
    gates_file: Path | None = None,
    *,
    same_noise: bool = True,
    ballots: Ballots | None = None,
    needs_pairs: bool = False,
    as_sets: bool = False,
    same_seed: bool = False,
    tolerance: float | None = None,
    allow: Sequence[str] = (),
    allow_swapped: bool = False,
    **settings: Any,
) -> Comparison | SetComparison | SameSeedComparison:
    """Compare the two sides in the way that they and the options call for.

    gates_file        the user's limits on each metric's loss, which change the default gates
    same_noise        demand that the two samples of a pair have the same seed. This does not choose the kind
    ballots           people's votes on the pairs
    needs_pairs       never fall back to sets. Gates, ballots and the settings in NEED_PAIRS imply this
    tolerance, allow  for the same seed: a factor on the limits, and the names of the differences that may pass
    allow_swapped     judge a teacher against its student, or a baseline against another result

    Raises UserError if the two sides cannot be compared, and if a comparison of sets cannot get DINOv2.
    """
    gates = read_gates(gates_file) if gates_file else None
    networks_left_out(settings.get("without", ()))  # refuses an unknown metric, even if nothing is measured
    sides = [base, student]
    if same_seed or any(map(is_sample, sides)):
        _check_same_seed_options(sides, same_noise, ballots, as_sets, settings)
        # `compare_samples` does not take these. The first two are empty by now, and here every file needs a partner.
        for name in ("downscale", "metrics", "most_must_pair"):
            settings.pop(name, None)
        rule = Rule(1.0 if tolerance is None else tolerance, allow, has_metrics=same_seed)
        return compare_samples(sides, rule, gates, **settings)
    if tolerance is not None or allow:
        raise UserError("--tolerance and --allow are for two files or for --same-seed; otherwise use --gates FILE")

    needs_pairs = bool(needs_pairs or gates or ballots or any(settings.get(name) for name in NEED_PAIRS))
    has_archive = any(map(is_archive, sides))
    if as_sets or has_archive:
        if needs_pairs:
            raise UserError(_sets_have_no_pairs(has_archive, as_sets))
        return _as_sets(sides, read_folders(sides, (), bool(settings.get("images"))), None, same_noise, settings)
    settings["allow_swapped"] = allow_swapped
    return _as_pairs_or_else_sets(sides, gates, same_noise, ballots, needs_pairs, settings)


def _as_pairs_or_else_sets(
    sides: list[Path],
    gates: Gates | None,
    same_noise: bool,
    ballots: Ballots | None,
    needs_pairs: bool,
    settings: dict[str, Any],
) -> Comparison | SetComparison:
    """Compare the sides as pairs. If they have no pairs but enough images, fall back to a comparison of sets."""
    base, student = sides
    are_folders = all(side.is_dir() and not is_result(side) for side in sides)
    folders = read_folders(sides, keeps_previews=bool(settings.get("images"))) if are_folders else {}
    image_count = 0 if needs_pairs else _fewest_images(folders, settings)
    could_be_sets = image_count >= MIN_IMAGES
    try:
        # If sets are an alternative, a few names that agree by accident do not count as pairs.
        return compare_sides(
            base, student, gates, same_noise, ballots, folders, most_must_pair=could_be_sets, **settings
        )
    except OtherFormatError as refusal:  # the files pair up, but no pair has the same size and frame rate
        if could_be_sets:
            raise UserError(f"{refusal}, or add --as sets") from refusal
        raise
    except NoPairsError as refusal:
        if could_be_sets:
            return _as_sets(sides, folders, refusal, same_noise, settings)
        if image_count:
            too_few = f"as sets, each folder needs {MIN_IMAGES} images, and the smaller has {image_count}"
            raise UserError(f"{refusal}; {too_few}") from refusal
        raise


def _as_sets(
    sides: list[Path],
    folders: Mapping[Path, Folder],
    refusal: NoPairsError | None,
    same_noise: bool,
    settings: dict[str, Any],
) -> SetComparison:
    """Compare two folders or archives as sets of images, by their DINOv2 embeddings.

    `refusal` says why the sides have no pairs. It is None if the user asked for sets, or gave an archive.
    """
    from ..running.request import distinct_names
    from .sets import compare_folders

    for side in sides:
        if not is_archive(side) and (is_result(side) or not side.is_dir()):
            raise UserError(f"{side} is not a set of images; give a folder of images, an .npz or a .zip")
    check_keeps_dinov2(settings.get("without", ()))
    try:
        if not settings.get("fetch"):
            check_in_reach("dinov2", settings.get("weights", {}))
        encoder = load("dinov2", settings.get("weights", {}), settings.get("device", "cpu"), fetch=True)
    except UserError as error:
        if refusal is None:
            raise
        raise UserError(f"{refusal}; to compare them as sets instead, pdmd needs DINOv2: {error}") from error
    # Warn of the options that sets ignore. The suite DIVERSITY is not among them, since it only asks for images.
    other_suite = settings.get("suite") not in (None, DIVERSITY.name)
    warn_of_settings(settings | {"suite": other_suite, "other_noise": not same_noise}, SETS)
    warn_of_ignored_weights(settings.get("weights", {}), ["dinov2"])
    if refusal is None:
        why_sets = ""
    elif isinstance(refusal, OnlyCountersError):  # the files are merely numbered, and equal numbers differ in size
        why_sets = OTHER_SIZES
    else:
        why_sets = OTHER_NAMES
    return compare_folders(
        [folders[side] for side in sides], distinct_names(sides), encoder, settings.get("quiet", False), why_sets
    )


def _fewest_images(folders: Mapping[Path, Folder], settings: Mapping[str, Any]) -> int:
    """Return the number of images on the smaller side, or 0 unless both sides are folders of images.

    A folder that also has videos only counts if the user has asked for images, with the suite DIVERSITY and no --clips.
    """
    asks_for_images = settings.get("suite") == DIVERSITY.name and not settings.get("clips")
    is_about_videos = not asks_for_images and any(folder.has_clips for folder in folders.values())
    if not folders or is_about_videos:
        return 0
    return min(len(folder.images.samples) for folder in folders.values())


def _check_same_seed_options(
    sides: list[Path], same_noise: bool, ballots: Ballots | None, as_sets: bool, settings: dict[str, Any]
) -> None:
    """Raise UserError for an option that the check of samples from the same seed cannot follow."""
    conflicts = {
        "--other-noise": not same_noise,
        "--votes": ballots,
        "--as sets": as_sets,
        "--downscale (use --allow size)": settings.get("downscale"),
        "an archive": any(map(is_archive, sides)),
        "--metric": settings.get("metrics"),
    }
    for option, is_given in conflicts.items():
        if is_given:
            raise UserError(f"the check of samples from the same seed does not take {option}; leave it out")


def _sets_have_no_pairs(has_archive: bool, as_sets: bool) -> str:
    """Return the error message for options that need pairs, when an archive or --as sets calls for sets."""
    options = "gates, votes, --blind, --names, --metric, --downscale and --as pairs"
    remedies = []
    if has_archive:
        remedies.append("give two folders of pairs")
    if as_sets:
        remedies.append("leave out --as sets")
    return f"sets have no pairs, which {options} need; {', and '.join(remedies)}"
