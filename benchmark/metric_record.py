"""The one record that a result keeps of each metric: whether it was measured, in which version, and by what.

A comparison may run months after the benchmark. It decides from the two results' records alone whether their values can
be compared (judging/align/comparability.py). result.json has the records under `provenance.judging`, and
`Result.record(metric)` reads one.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Literal

from .features.known_weights import weights_of
from .metrics.common.spec import MetricSpec
from .metrics.table import BUILT_IN, CONTENT, FLOW, SHARPNESS, SUBJECT_MOTION, parse_name, spec

Status = Literal["measured", "waived", "unavailable", "not asked", "unusable", "inapplicable", "absent", "lost"]
#: "option" stands for --metric, and "script" for a program that has added the metric to metrics/table.py.
DefinedBy = Literal["pdmd", "option", "script"]
#: RAFT sees motion in blank frames, so a rule, the "guard", counts such frames as still in these metrics. The
#: provenance of the flow has that rule's version under GUARD_KEY.
GUARDED, GUARD_KEY = (FLOW, "dynamic_degree", SUBJECT_MOTION), "guard_version"
#: The keys of an estimator's provenance that hold a library's version. "package" is for an estimator that is a package.
LIBRARY_KEYS = ("opencv", "timm", "rapidocr", "package")
#: All other keys than these are the estimator's settings.
NOT_SETTINGS = ("device", "weights", "trunk_weights", "sha256", GUARD_KEY, *LIBRARY_KEYS)
#: Takes the place of an infinite `max_margin`, which JSON cannot hold.
LARGEST_MARGIN = 1e11


@dataclass(frozen=True)
class MetricRecord:
    """What one result says about one metric. A text is empty if it is not known, or does not apply.

    The `status` says whether the metric has values, or why not:

        measured      it has values
        waived        the user does without its network, by --without or --flow
        unavailable   its network could not be had, or has failed
        not asked     the command has not asked for its network
        unusable      no sample could be scored
        inapplicable  it does not apply to these samples, as diversity does not to a single image
        absent        the benchmark did not know of the metric
        lost          it was measured, but its values are gone from the result's files
    """

    status: Status
    version: str = ""  # of the metric's formula
    guard_version: str = ""  # of RAFT's rule for blank frames
    estimator: str = ""  # what has measured, in words, without the versions of libraries
    settings: Mapping[str, Any] = field(default_factory=dict)  # the estimator's "name", and its parameters
    weights: str = ""  # the sha256 of the network's weights, or their published name
    defined_by: DefinedBy = "pdmd"
    code: MetricCode | None = None  # only of a user's metric

    # The parts of the metric's definition that its gate needs. A comparison may lack the script that defined it.
    scale: Literal["difference", "ratio", "share"] = "difference"
    max_margin: float = 1.0

    # result.json has these under `metrics` and `missing`, and `Result.records` fills them in.
    unit: str = ""
    direction: str = ""
    reason: str = ""  # why the metric has no values

    @property
    def is_measured(self) -> bool:
        return self.status == "measured"

    @property
    def is_custom(self) -> bool:
        """Whether a user has defined the metric."""
        return self.defined_by != "pdmd"

    def as_json(self) -> dict[str, Any]:
        """Return the fields that result.json stores: the version, and all others that are not empty."""
        return {key: value for key, value in asdict(self).items() if value or key in ("version", "max_margin")}


def measured_record(
    name: str,
    definition: MetricSpec,
    label: str,
    estimators: Mapping[str, Mapping[str, Any]],
    code: MetricCode | None = None,
) -> MetricRecord:
    """Return the record of a metric that has been measured.

    `label` names its estimator in words. `estimators` has the provenance of all the result's estimators, by their
    metric, by their network, or as "flow". Only a metric of --metric comes with `code`.
    """
    flow = estimators.get("flow", {})
    uses_flow = definition.of_flow or parse_name(name).is_by_dis
    estimator = estimators.get(name) or (flow if uses_flow else estimators.get(definition.network or "", {}))
    for key in estimator.keys() & LIBRARY_KEYS:
        label = label.replace(str(estimator[key]), "")

    version = str(definition.version)
    defined_by: DefinedBy = "option" if code else "pdmd"
    if code is None and not _is_built_in(name, definition.unit):
        defined_by, code = "script", MetricCode(version, stated_version=version)
    return MetricRecord(
        status="measured",
        version=version,
        guard_version=str(flow.get(GUARD_KEY, "")) if name in GUARDED else "",
        estimator=label,
        settings={key: value for key, value in estimator.items() if key not in NOT_SETTINGS},
        weights=str(weights_of(estimator) or ""),
        defined_by=defined_by,
        code=code,
        scale=definition.scale,
        max_margin=float(min(definition.max_margin, LARGEST_MARGIN)),
    )


def missing_record(name: str, status: Status, is_from_option: bool) -> MetricRecord:
    """Return the record of a metric that has no values."""
    max_margin = float(min(spec(name).max_margin, LARGEST_MARGIN))
    defined_by: DefinedBy = "option" if is_from_option else "pdmd"
    return MetricRecord(status, defined_by=defined_by, scale=spec(name).scale, max_margin=max_margin)


def record_of_embeddings(estimators: Mapping[str, Mapping[str, Any]]) -> MetricRecord:
    """Return the record of "content", which says that DINOv2 has embedded the samples. It has no version, because each
    comparison computes its values anew."""
    return replace(measured_record(CONTENT[0], BUILT_IN[CONTENT[0]], "", estimators), version="")


def _is_built_in(name: str, unit: str) -> bool:
    quantity = parse_name(name).quantity
    if name == SHARPNESS or quantity == SUBJECT_MOTION:  # scripts may have used these names before pdmd did
        return unit == BUILT_IN[quantity].unit
    return quantity in BUILT_IN


@dataclass(frozen=True)
class MetricCode:
    """What the values of a user's metric depend on. running/metric_code.py computes it.

    An edit to a file need not change its metric. So the code is divided into the statements that the metric "reaches",
    which it uses directly or indirectly, and the "unreached" rest, such as another metric in the same file. A user can
    also state a version, as in MetricSpec(version=2), and then decides when the code counts as changed.

    version            with --metric, a checksum of its files' bytes, which is the fallback if `checksum` is empty.
                       For a metric that a script has added, the same as `stated_version`
    checksum           the checksum of its syntax trees, which ignores comments; empty if it is not known
    weights            the sha256 of each file of weights that its code names, by file name
    states_direction   False for a plain function, which does not say whether higher or lower values are better
    had_middle_frames  True if it got only the middle frames of the diversity suite's clips
    stated_version     the version that the user has stated
    reached            like `checksum`, but of only the statements that the metric reaches
    unreached_weights  the names in `weights` that appear only in unreached statements
    """

    version: str
    checksum: str = ""
    weights: Mapping[str, str] = field(default_factory=dict)
    states_direction: bool = True
    had_middle_frames: bool = False
    stated_version: str = ""
    reached: str = ""
    unreached_weights: Sequence[str] = field(default_factory=list)

    def difference(self, other: MetricCode, include_unreached: bool = False) -> str:
        """Return why the values of the two codes cannot be compared, or "" if they can.

        The words follow "measured with", such as "other code" or "other weights in model.pt". If both sides state a
        version, only the versions count. Otherwise the code and the weights that the metric uses are compared. With
        `include_unreached`, the code and the weights that it does not use count too.
        """
        if self.stated_version and other.stated_version:
            return "" if self.stated_version == other.stated_version else f"other code (version {self.stated_version})"
        # At most one side states a version. If that is version=2, say, the user may have added it to mark a change. The
        # checksum `reached` ignores the version and would miss that, so the stricter comparison is used.
        stated_version = self.stated_version or other.stated_version
        may_have_raised_version = stated_version not in ("", "1")
        if may_have_raised_version:
            include_unreached = True

        if not (self.checksum and other.checksum):
            # The checksum of the bytes cannot tell a new comment from a new scale, which may hide a loss.
            if self.version != other.version:
                return "other code (any edit of its file counts)"
        elif self.checksum != other.checksum:
            reaches_same_statements = (self.reached or self.checksum) == (other.reached or other.checksum)
            if include_unreached or not reaches_same_statements:
                return "other code"
        if self.had_middle_frames != other.had_middle_frames:
            return "other frames (one side got only the middle frame of a clip)"
        changed = self._changed_weights(other)
        if not include_unreached:
            changed -= {*self.unreached_weights, *other.unreached_weights}
        return f"other weights in {min(changed)}" if changed else ""

    def is_edit_of(self, other: MetricCode) -> bool:
        """Return whether the two state the same version, although the checksums of their code or weights differ."""
        if not (self.stated_version and self.stated_version == other.stated_version):
            return False
        has_other_code = bool(self.checksum and other.checksum) and self.checksum != other.checksum
        return has_other_code or bool(self._changed_weights(other))

    def _changed_weights(self, other: MetricCode) -> set[str]:
        """Return the names of the files of weights that both codes name, but with different checksums."""
        return {name for name, sha256 in self.weights.items() if other.weights.get(name, sha256) != sha256}
