"""Reads gates files, which say how much worse than its base a student may be and still pass.

Each suite has a default file in benchmark/gates/, and --gates names a user's file. For example:

    allow = ["flicker"]   # this artefact may pass
    [gate.optical_flow]
    margin = 0.1          # the student may lose 10 % of the flow
    [gate.sharpness]
    enabled = false       # no gate on this metric

A file changes only what it names, unless it starts from no gates with extends = "none". gate_schema.py has its keys.

A user's file is read before the suite is known. So there are two steps: `read_gates` turns the file into `Gates`, and
`extended` later merges it into the suite's default gates. There are three kinds of `Gates`:

    made from                     `includes_defaults`  `content`  `gates`
    a default file                True                 empty      the suite's default gates
    a user's file                 True                 its TOML   empty, until `extended` fills it in
    one with extends = "none"     False                its TOML   only the file's gates

A metric of the flow has two names, one for each estimator: optical_flow (RAFT) and optical_flow_dis (DIS).
`for_each_estimator` gives both. A result has only one of them, depending on the machine. So a table for one name also
holds for the other name, unless that has a table of its own.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

from pdmd.errors import UserError, check_known, first_line
from pdmd.io.files import parse_toml
from pdmd.io.strict import Positive

from .. import stats
from ..artefacts.faults import FAULTS, names_of_counts
from ..metrics.quality.to_base import PAIR_METRICS
from ..metrics.table import (
    BACKS_UP,
    CONTENT,
    MISSING_REASON_FROM,
    PROMPT_FIDELITY_METRICS,
    UNKNOWN_METRIC,
    for_each_estimator,
    parse_name,
    spec,
)
from .gate_schema import check_margin, checked_file

#: Pixels on the short side. In smaller frames, a viewer sees every pixel.
SMALL_FRAMES = 128
#: The two kinds of gate; see `Gate.require`.
NOT_WORSE: Final = "not-worse"
NON_INFERIOR: Final = "non-inferior"
DEFAULT_FILES = files("pdmd.benchmark").joinpath("gates")


def read_gates(path: Path) -> Gates:
    """Read a gates file. Raises UserError if it cannot be read or is not valid."""
    try:
        return parse_gates(path.read_bytes(), str(path))
    except OSError as error:
        raise UserError(f"cannot read the gates {path}: {error.strerror or error}") from error


def parse_gates(text: str | bytes, where: str) -> Gates:
    """Parse the text of a gates file, which messages call `where`. Raises UserError if the text is invalid."""
    try:
        content = parse_toml(text)
    except ValueError as error:
        raise UserError(f"gates {where}: not TOML ({first_line(error)})") from error
    return gates_in(content, where)


def gates_in(content: Mapping[str, Any], where: str) -> Gates:
    """Return the gates in the parsed `content` of a gates file. Raises UserError if it is invalid."""
    file = checked_file(content, where)
    count_names = names_of_counts()  # maps synonyms, such as "blur", to the name of their count
    gates = Gates(
        source=where,
        gates=(),
        level=file.level,
        suite=file.suite,
        allow=None if file.allow is None else tuple(count_names[name] for name in file.allow),
        min_speedup=file.min_speedup,
        includes_defaults=file.extends == "default",
        forbid=tuple(count_names[name] for name in file.forbid),
        pair_limits=file.pair_limits,
        has_suite_gates=bool(file.gate or file.min_speedup or file.allow or file.forbid),
        content=content,
    )
    if gates.includes_defaults:  # `extended` will fill in the gates
        return gates
    return replace(gates, gates=tuple(Gate(metric, **keys) for metric, keys in gates.user_settings.items()))


def default_gates(suite: str) -> Gates:
    """Return a suite's gates that come with the package. Raises UserError for a suite without any."""
    if suite not in _suites_with_gates():
        names = ", ".join(_suites_with_gates())
        raise UserError(f"no default gates for the suite {suite!r} (only for {names}); use --gates FILE")
    gates = parse_gates(DEFAULT_FILES.joinpath(f"{suite}.toml").read_bytes(), f"default ({suite}.toml)")
    # Most default files say extends = "none". The others extend the suite before the hyphen: motion-i2v extends motion.
    # `extended` checks the suite's name, so the file takes its parent's name for the merge.
    if gates.includes_defaults:
        parent = suite.partition("-")[0]
        merged = extended(replace(gates, suite=parent), parent, measured=())
        gates = replace(merged, suite=suite)
    return replace(gates, includes_defaults=True, content={})  # without `content`, no gate counts as the user's choice


def _suites_with_gates() -> list[str]:
    return sorted(file.name.removesuffix(".toml") for file in DEFAULT_FILES.iterdir() if file.name.endswith(".toml"))


@dataclass(frozen=True)
class Gate:
    """The limit on the loss in one metric.

    margin               the loss that is allowed, in the metric's unit; for optical flow, a share of the base's flow
    require              NOT_WORSE fails only if the loss is shown to exceed the margin; NON_INFERIOR fails unless the
                         loss is shown to stay within the margin
    optional             whether the gate is left out if the base lacks the metric
    small_frames_margin  if given, limits the margin for frames whose short side has fewer than SMALL_FRAMES pixels
    relative_margin      if given, limits the margin to this share of the base's mean
    """

    metric: str
    margin: float
    require: str = NOT_WORSE
    optional: bool = False
    small_frames_margin: float | None = None
    relative_margin: float | None = None

    def __post_init__(self) -> None:
        check_known(f"no require {self.require!r}", self.require, (NOT_WORSE, NON_INFERIOR))

    @property
    def quantity(self) -> str:
        return parse_name(self.metric).quantity

    @property
    def is_by_dis(self) -> bool:
        return parse_name(self.metric).is_by_dis


@dataclass(frozen=True)
class Gates:
    """All gates of a comparison, and the other settings of their file."""

    source: str  # where the gates come from, for messages
    gates: tuple[Gate, ...]
    level: float = stats.LEVEL  # the confidence of all gates together; the counts of faults get the same again
    suite: str | None = None  # the suite that the file is meant for; None for any
    #: The part of the false-alarm rate, 1 - level, that one comparison may use. judge.py sets it to a half if the
    #: student is compared twice: with the base, and with the first baseline.
    alpha_share: float = 1.0
    allow: tuple[str, ...] | None = None  # the counts of faults that always pass; see `allows`
    min_speedup: Positive | None = None  # the student must denoise this many times as fast as the base
    includes_defaults: bool = False  # True for the default gates, and for a user's file that extends them
    forbid: tuple[str, ...] = ()  # the counts of faults that are always judged; see `allows`
    pair_limits: Mapping[str, float] = field(default_factory=dict, hash=False)  # only for --same-seed, by metric
    has_suite_gates: bool = True  # whether the file sets a gate, `min_speedup`, `allow` or `forbid`
    # judge.py sets these two for a round of --until-decided.
    is_early: bool = False  # the round has only some of the prompts
    is_last: bool = True  # no round with more prompts or seeds can follow
    content: Mapping[str, Any] = field(default_factory=dict, compare=False)  # a user's file as parsed TOML, or empty

    @property
    def extends_default(self) -> bool:
        """Whether these come from a user's file that changes the default gates."""
        return self.includes_defaults and bool(self.content)

    @property
    def user_settings(self) -> Mapping[str, Mapping[str, Any]]:
        """The keys that a user's file sets under each [gate.METRIC], by metric, unless it turns that gate off."""
        settings = {}
        for metric, table in self.content.get("gate", {}).items():
            if table.get("enabled", True):
                settings[metric] = {key: value for key, value in table.items() if key != "enabled"}
        return settings

    @property
    def asked_for(self) -> list[Gate]:
        """All gates except the default gates on fidelity to the prompt, for which few models can be measured."""
        return [gate for gate in self.gates if gate.metric not in PROMPT_FIDELITY_METRICS or self.mentions(gate.metric)]

    @property
    def turned_off(self) -> list[str]:
        """The metrics whose table says `enabled = false`."""
        return [metric for metric in self.content.get("gate", {}) if metric not in self.user_settings]

    def settings_for(self, metric: str) -> dict[str, Any]:
        """Return the keys that the file sets for a metric's gate, under the name of either estimator of the flow."""
        keys: dict[str, Any] = {}
        for name in *for_each_estimator(metric), metric:  # the metric's own table comes last, and so wins
            keys |= self.user_settings.get(name, {})
        if "margin" in keys:
            keys["margin"] = float(keys["margin"])  # TOML may have a whole number
        return keys

    def mentions(self, metric: str) -> bool:
        """Return whether the file has a table for a metric, under the name of either estimator of the flow."""
        return any(name in self.content.get("gate", {}) for name in for_each_estimator(metric))

    def is_off(self, metric: str) -> bool:
        """Return whether the file turns off a metric's gate, under the name of either estimator of the flow.

        A gate that has an enabled table under its own name stays on.
        """
        return metric not in self.user_settings and any(name in self.turned_off for name in for_each_estimator(metric))

    def allows(self, count: str) -> bool:
        """Return whether the count of faulty samples with this name, such as "flicker", passes whatever it finds.

        The first of these rules that applies gives the answer:

        1. A count that `forbid` names is not allowed.
        2. A count that is only judged on request (`opt_in`), such as "still_start", is allowed.
        3. Without `allow`, as after extends = "none", every artefact is allowed, but missing samples are not.
        4. Otherwise a count is allowed if `allow` names it.
        """
        fault = FAULTS[count]
        if count in self.forbid:
            return False
        if fault.opt_in:
            return True
        if self.allow is None:
            return fault.detector is not None  # only artefacts have a detector
        return count in self.allow

    @property
    def allowed_causes(self) -> list[str]:
        """The kinds of damage in a pair of samples that `allow` permits. For example, allowing the artefact "soft"
        also permits damage whose cause is "blur"."""
        return [FAULTS[name].cause for name in self.allow or () if FAULTS[name].has_synonym and self.allows(name)]


# Merging a user's file into the default gates


def extended(gates: Gates, suite: str, measured: Collection[str], user_metrics: Collection[str] = ()) -> Gates:
    """Return the suite's default gates with the changes of the user's file that `gates` was read from.

    With extends = "none", or for a suite without default gates, the result has only the file's gates. `measured` names
    the metrics that the base has, or is going to have. `user_metrics` names the user's own metrics, which replace the
    built-in metrics of the same name.

    Raises UserError if the file does not fit the suite, has a margin that is out of range, or adds a gate without a
    margin.
    """
    check_suite(gates, suite)
    _check_built_in_margins(gates, user_metrics)
    has_default_file = suite in _suites_with_gates()
    start = default_gates(suite) if gates.extends_default and has_default_file else gates

    by_metric = {gate.metric: gate for gate in start.gates}
    if gates.includes_defaults:  # a user's metric does not inherit the gate of the built-in metric that it replaces
        by_metric = {metric: gate for metric, gate in by_metric.items() if gate.quantity not in user_metrics}
    for name in gates.user_settings:
        for metric in for_each_estimator(name):
            by_metric[metric] = _users_gate(metric, by_metric.get(metric), gates, measured)
    by_metric = {metric: gate for metric, gate in by_metric.items() if not gates.is_off(metric)}
    if has_default_file:
        _narrow_both_estimators(by_metric, default_gates(suite))
    _let_secondary_gates_follow(by_metric, gates)

    # The file's `allow` replaces the default's. Its `forbid` adds to those of the default's that are not allowed now.
    allow = start.allow if gates.allow is None else gates.allow
    still_forbidden = [name for name in start.forbid if name not in (allow or ())]
    forbid = tuple(dict.fromkeys([*still_forbidden, *gates.forbid]))
    return replace(gates, gates=tuple(by_metric.values()), allow=allow, forbid=forbid)


def _check_built_in_margins(gates: Gates, user_metrics: Collection[str]) -> None:
    """Raise UserError if the file's margin for a built-in metric is out of range. gate_fit.py checks the others."""
    for name, table in gates.user_settings.items():
        is_built_in = spec(name) is not UNKNOWN_METRIC and parse_name(name).quantity not in user_metrics
        if is_built_in and "margin" in table:
            check_margin(gates.source, name, table["margin"], spec(name).max_margin)


def _users_gate(metric: str, default: Gate | None, gates: Gates, measured: Collection[str]) -> Gate:
    """Return a gate that the user's file names: the `default` gate, if there is one, with the file's keys.

    Such a gate is required, unless the file says optional = true. The flow is an exception, because a result has only
    one of its two names. For a table [gate.optical_flow]:

        the base has   optical_flow                            optical_flow_dis
        either name    optional                                optional
        neither name   required, so that the lack is reported  optional

    gate_fit.py later requires the gate for the name that the base has.
    """
    keys: dict[str, Any] = {"optional": False} | gates.settings_for(metric)
    if "margin" in keys:  # the user's margin also replaces the default's narrower margins for special cases
        keys = {"small_frames_margin": None, "relative_margin": None} | keys
    elif default is None:
        raise UserError(f"gates {gates.source}, gate.{metric}: margin is missing, and the suite has no default for it")

    names = for_each_estimator(metric)
    base_has_either = any(name in measured for name in names)
    # If both names were required, the estimator that has not measured the results would always lack its values.
    if len(names) > 1 and (base_has_either or metric not in gates.user_settings):
        keys["optional"] = True
    return replace(default, **keys) if default else Gate(metric, **keys)


def _narrow_both_estimators(by_metric: dict[str, Gate], defaults: Gates) -> None:
    """Give each gate in `by_metric` that still has its default margin the other estimator's margin, if that is less.

    For example, a user copies motion.toml and narrows optical_flow from 0.2 to 0.1, but overlooks optical_flow_dis.
    The edit is meant for every machine, so optical_flow_dis gets 0.1 too.
    """
    for default in defaults.gates:
        gate = by_metric.get(default.metric)
        if gate and gate.margin == default.margin:
            margins = [by_metric[name].margin for name in for_each_estimator(gate.metric) if name in by_metric]
            by_metric[gate.metric] = replace(gate, margin=min(margins))


def _let_secondary_gates_follow(by_metric: dict[str, Gate], gates: Gates) -> None:
    """Widen or remove a secondary gate in `by_metric`, if the file widens or turns off its main gate.

    For example, if the user lets the flow fall by 50 %, the subject's motion may fall by 50 % too. A secondary gate
    that the file names stays as it is.
    """
    for secondary, main in BACKS_UP.items():
        if secondary in by_metric and gates.mentions(main) and not gates.mentions(secondary):
            if main in by_metric:
                by_metric[secondary] = _no_stricter(by_metric[secondary], by_metric[main])
            else:
                del by_metric[secondary]


def _no_stricter(secondary: Gate, main: Gate) -> Gate:
    """Return the `secondary` gate, widened to the loss that the `main` gate allows, for large and for small frames.

    Both gates' margins are shares of the base's value, so the main gate's `relative_margin` limits them directly.
    """

    def widened(main_margin: float) -> float:
        return max(secondary.margin, min(main_margin, main.relative_margin or main_margin))

    small_margin = widened(main.small_frames_margin) if main.small_frames_margin else None
    return replace(secondary, margin=widened(main.margin), small_frames_margin=small_margin)


# What other steps ask of the gates


def for_small_frames(gates: Gates) -> Gates:
    """Return the gates with each margin narrowed to its `small_frames_margin`. That key never widens a margin, since
    it may be left over in a copy of a default file whose `margin` the user has narrowed."""
    adapted = []
    for gate in gates.gates:
        adapted.append(replace(gate, margin=min(gate.margin, gate.small_frames_margin or gate.margin)))
    return replace(gates, gates=tuple(adapted))


def check_suite(gates: Gates, suite: str) -> None:
    """Raise UserError if the gates are meant for another suite, or have limits that only apply to --same-seed."""
    if gates.pair_limits:
        keys = ", ".join(PAIR_METRICS[name].gate for name in gates.pair_limits)
        raise UserError(f"gates {gates.source}: only pairs from the same seed have {keys}; add --same-seed")
    if gates.suite not in (None, suite):
        raise UserError(f"gates {gates.source} are for the suite {gates.suite!r}, but the results are of {suite!r}")


def required_metrics(gates: Gates) -> list[str]:
    """Return the metrics that a result must have so that these gates can be judged.

    Nothing is required for optional gates, or for the gates on what the samples show (CONTENT). No result has
    "dinov3_likeness", which a comparison computes from the embeddings of "dinov3_similarity". So its gate requires
    that metric instead (MISSING_REASON_FROM).
    """
    names = [gate.metric for gate in gates.gates if not gate.optional and gate.metric not in CONTENT]
    return [MISSING_REASON_FROM.get(name, name) for name in names]
