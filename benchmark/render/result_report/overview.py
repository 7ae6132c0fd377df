"""The overview: the table of several models that `pdmd bench` and `pdmd report` show, with the sentences around it.

    model    NFE  speed-up  optical flow  mean motion kept  sharpness kept   verdict
    teacher  80   –         2.10          100 %             100 %            base
    student  4    17x       1.01          48 % (39 to 62)   97 % (95 to 99)  FAILED

`Overview` chooses the columns and formats the cells, and has a `ModelRow` for each model. Both are filled by
../comparison_report/fill_overview.py, and read by the terminal, the Markdown report and the page.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain

from pdmd.errors import listed

from ...judging.checks import WORST_FIRST, word
from ...judging.comparison import ShareOfBase
from ...metrics.sets.jackknife import Estimate
from ...metrics.table import SHARPNESS, TOPICS, title
from ...results.saved import SavedResult
from ...results.stored_user_metrics import spec_in, user_metrics_of
from ...samples.speed import Speed, Speedup, rounded
from ..formats.charts import figure
from ..record.report import Report
from .paper import STAND_INS
from .summary import blank_note
from .visible_artefacts import ArtefactTable

BASE = "base"  # in place of the base's verdict
ABSENT = "–"  # a cell without a value
UNRELIABLE = "unreliable"  # in place of a time
STATUS_ORDER = *WORST_FIRST, ""  # a model has the status "" if the gates do not fit its result
NFE, SECONDS, SPEEDUP = "NFE", "seconds", "speed-up"
ACCURACY = "prompt accuracy"  # a topic
#: The table first shows the metrics that the Phased DMD paper reports, and then one metric for each of these topics.
FURTHER_TOPICS = "factors", "text", "camera", ACCURACY
#: If a model fails on quality, a higher value in these topics does not count as a gain.
RAISED_BY_ARTEFACTS = "motion", "diversity", "sharpness"
FALSE_GAIN_LEGEND = "* Not a gain: the model fails on quality, and artefacts raise this value too."
TYPICAL_LEGEND = '"Typical" gives each moving prompt the same weight.'
DISTANCE = "distance to the base"
DISTANCE_LEGEND = "0 means that DINOv2 cannot tell the two models apart, and no gate judges it"


@dataclass(frozen=True)
class Overview:
    """The table of several models. `head` and `cells` give its text.

    Each property whose name ends in `_head` lists the heads of one group of columns, and is empty if the table does not
    need that group.

    rows          a row for each model, the base first
    answers       the sentences that the report begins with, an entry for each student
    artefacts     the counts of visible artefacts
    side_by_side  each model's result by its label, with the samples under the base's ids, to show them side by side
    notes         lines below the table, such as how the students compare with a teacher that takes as few steps
    unchecked     one line on what the passes do not cover; empty if there is nothing to say
    advice        what to do next, below the notes
    gates         the user's file of gates; empty if the verdicts come from the default gates
    intervals     sentences for the legend, on the confidence level of the intervals
    """

    rows: Sequence[ModelRow]
    answers: Sequence[Answer]
    artefacts: ArtefactTable
    side_by_side: Mapping[str, SavedResult]
    notes: Sequence[str] = ()
    advice: Sequence[str] = ()
    gates: str = ""
    intervals: Sequence[str] = ()
    report: Report | None = None
    has_speed_gate: bool = False
    unchecked: str = ""

    @property
    def base(self) -> ModelRow:
        return self.rows[0]

    # The columns, and the cells.

    @property
    def topics(self) -> list[str]:
        """The topics that have a column of shares.

        The base's prompt accuracy is usually close to 1, so a share would repeat the column of means. That share only
        gets a column if it decides a verdict.
        """
        topics = _each_once(row.kept for row in self.rows)
        return [topic for topic in topics if topic != ACCURACY or topic in self.key_topics]

    @property
    def key_topics(self) -> list[str]:
        """The topics that decide any model's verdict, or that the benchmark is about, as motion is in its suite."""
        return _each_once(row.key_topics for row in self.rows)

    @property
    def cost_head(self) -> list[str]:
        """The heads of those `ModelRow.cost_cells` in which any model has a number. Folders of media have none."""
        heads = []
        for head in NFE, SECONDS, SPEEDUP:
            if any(row.cost_cells()[head] not in (ABSENT, UNRELIABLE) for row in self.rows):
                heads.append(head)
        return heads

    @property
    def metrics(self) -> dict[str, str]:
        """The heads of the columns with the metrics' means, by metric name.

        The columns are, in this order:

        1. The metrics of the Phased DMD paper, such as LPIPS. If the base lacks one, as when its network has not been
           downloaded, a similar metric from STAND_INS takes its column.
        2. One metric for each of FURTHER_TOPICS, if the base has any.
        3. The user's own metrics.
        4. Any other metric that decides a verdict. Sharpness is the exception, since only its share means something.

        If that gives no column at all, the base's first metric is shown.
        """
        result = self.base.saved.result
        heads: dict[str, str] = {}
        for paper_metric, stand_ins in STAND_INS.items():
            metric = result.first_metric([paper_metric, *stand_ins])
            if metric is None:
                continue
            if metric.quantity == paper_metric:  # with either estimator of optical flow
                heads[metric.name] = title(metric.name)
            else:  # the head says what the metric stands in for, such as "(for LPIPS)"
                network = title(paper_metric).split()[0]
                heads.setdefault(metric.name, f"{title(metric.name)} (for {network})")
        for topic in FURTHER_TOPICS:
            if metric := result.first_metric(TOPICS[topic]):
                heads[metric.name] = title(metric.name)
        for row in self.rows:
            heads |= {name: title(name) for name in user_metrics_of(row.saved.result)}
        key_metrics = _each_once(row.key_metrics for row in self.rows)
        for metric in result.metrics:
            if metric.name in key_metrics and metric.name != SHARPNESS:
                heads.setdefault(metric.name, title(metric.name))
        return heads or {metric.name: title(metric.name) for metric in result.metrics[:1]}

    @property
    def shares_head(self) -> list[str]:
        """The heads of the share columns. Motion is "mean motion", since another column may show "typical motion", in
        which a slow clip counts as much as a fast one."""
        return [f"mean {topic} kept" if topic == "motion" else f"{topic} kept" for topic in self.topics]

    @property
    def distance_head(self) -> list[str]:
        """The head of the distance between a model's samples and the base's, in DINOv2's embeddings."""
        return [DISTANCE] if any(row.distance for row in self.rows) else []

    @property
    def to_base_head(self) -> list[str]:
        """The heads of PSNR, SSIM and LPIPS against the base's samples, which --same-seed adds."""
        return _each_once(row.to_base for row in self.rows)

    @property
    def samples_head(self) -> list[str]:
        """The numbers of prompts and of seeds each get a column if the rounds have left the models with different
        samples."""
        results = [row.saved.result for row in self.rows]
        heads = ["prompts"] if any(result.stopped_early for result in results) else []
        seed_counts = {len(result.made.suite.seeds) for result in results}
        return [*heads, "seeds"] if len(seed_counts - {0}) > 1 else heads

    @property
    def head(self) -> list[str]:
        against_base = *self.shares_head, *self.distance_head, *self.to_base_head
        return ["model", *self.samples_head, *self.cost_head, *self.metrics.values(), *against_base, "verdict"]

    def cells(self, row: ModelRow, interval: str = " ({})", mean_interval: str = "") -> list[str]:
        """Return the text of a row, with a cell for each column of `head`.

        `mean_interval` is the format string of the interval after a metric's mean, and `interval` that of all other
        intervals. An empty format leaves the interval out.
        """
        counts = {"prompts": row.saved.result.expected, "seeds": len(row.saved.result.made.suite.seeds) or ABSENT}
        cells = [row.label, *(str(counts[head]) for head in self.samples_head)]
        cells += [row.cost_cells()[head] for head in self.cost_head]
        cells += [row.value_cell(name, mean_interval) for name in self.metrics]
        cells += [self._share_cell(row, topic, interval) for topic in self.topics]
        if self.distance_head:
            cells.append(distance_text(row.distance, interval) if row.distance else ABSENT)
        for head in self.to_base_head:
            cells.append(row.to_base[head].cell(interval) if head in row.to_base else ABSENT)
        return [*cells, row.verdict]

    def _share_cell(self, row: ModelRow, topic: str, interval: str) -> str:
        """Return what a model keeps of the base in a topic, such as "93 % (88 to 98)". A star marks a false gain."""
        kept = row.kept.get(topic)
        if kept is None:
            return "100 %" if row is self.base else ABSENT
        footnote = "*" if row.has_false_gain(topic) else ""
        # If the interval's two ends are equal, the words "all alike" replace them.
        return kept.percent + footnote + interval.format(kept.interval("all alike"))

    # The text around the table, and the order of the models on the page.

    @property
    def remarks(self) -> list[str]:
        """A line with the `details` of each model that has any, for below the table."""
        return [f"{row.label}: {'; '.join(row.details)}" for row in self.rows if row.details]

    @property
    def caveats(self) -> list[str]:
        """Lines that name the blank, noisy and frozen samples, and whatever else makes a model's means doubtful."""
        lines = self.artefacts.ruined_lines()
        for row in self.rows:
            lines += row.caveats
        return lines

    @property
    def featured(self) -> ModelRow | None:
        """The student whose samples the HTML page shows first, for its `telling_prompt`.

        Among the students with such a prompt, it is the one with the worst verdict. The earlier row wins a tie.
        """
        students = [row for row in self.rows if row.is_student and row.status]
        return min(students, key=lambda row: STATUS_ORDER.index(row.status), default=None)

    @property
    def worst_first(self) -> dict[str, SavedResult]:
        """The results of `side_by_side` in another order: the base, and then the others from worst to best verdict."""
        others = sorted(self.rows[1:], key=lambda row: STATUS_ORDER.index(row.status))
        return {row.label: self.side_by_side[row.label] for row in (self.base, *others)}

    @property
    def tally(self) -> str:
        """All verdicts in one line, for a page without room for all answers, such as "FAILED: turbo. Passed: a, b." """
        sentences = []
        for status in STATUS_ORDER:
            labels = [row.label for row in self.rows if row.is_student and row.status == status]
            if labels:
                verdict = word(status) or "no verdict"
                sentences.append(f"{verdict[0].upper()}{verdict[1:]}: {listed(labels)}.")
        return " ".join(sentences)

    @property
    def footnotes(self) -> list[str]:
        """The explanation of the star, if any cell has one."""
        for row in self.rows:
            if any(map(row.has_false_gain, row.kept)):
                return [FALSE_GAIN_LEGEND]
        return []

    @property
    def doubts(self) -> list[str]:
        """The reasons why some of the models' times are unreliable, each once."""
        return list(dict.fromkeys(row.speed.doubt for row in self.rows if row.speed and row.speed.doubt))

    @property
    def legend(self) -> list[str]:
        """The paragraphs that explain the table: its footnotes, its columns, and which of its times are unreliable."""
        paragraphs = [*self.footnotes, " ".join(self._column_explanations())]
        if self.doubts:
            reasons = " and ".join(self.doubts)
            remedy = "For the seconds and the speed-up, repeat the benchmark on an idle machine."
            paragraphs.append(f"Unreliable times are left out: {reasons}. {remedy}")
        return paragraphs

    def _column_explanations(self) -> list[str]:
        sentences = []
        for name in self.metrics:
            spec = spec_in(self.rows[-1].saved.result, name)
            if spec.direction == "lower":
                sentences.append(f"Lower {title(name)} is {spec.better}.")
        if self.topics:
            sentences.append("What a model keeps is a share of the base, with the interval that its gate judges.")
            sentences += self.intervals
        if "typical motion" in self.topics:
            sentences.append(TYPICAL_LEGEND)
        if "sharpness" in self.topics:
            sentences.append("The sharpness kept is a ratio of geometric means; over 100 % is not better.")
        if self.distance_head:
            sentences.append(f"In the {DISTANCE}, {DISTANCE_LEGEND}.")
        if self.to_base_head:
            sentences.append(f"{', '.join(self.to_base_head)}: each sample against the base's from the same seed.")
        gates = f"the gates {self.gates}" if self.gates else "the default gates"
        sentences.append(f"Verdicts are those of {gates}.")
        if SECONDS not in self.cost_head:
            return sentences
        conditions = {row.speed.conditions for row in self.rows if row.speed}
        if len(conditions) == 1:
            (shared_conditions,) = conditions
            sentences.append(f"Seconds are for one sample, from prompt to pixels, on {shared_conditions}.")
        else:
            sentences.append("Seconds are for one sample, from prompt to pixels.")
        return sentences


@dataclass(frozen=True)
class ValueToBase:
    """A model's entry in a column of --same-seed, such as its mean PSNR to the base's samples.

    text       the `value` as it is printed
    ends       its interval as it is printed; empty if there is none
    direction  whether "higher" or "lower" values are better; empty if the column does not rank the models
    """

    value: float
    text: str
    ends: str = ""
    direction: str = ""

    def cell(self, interval: str) -> str:
        """Return the text, followed by the interval in the format `interval`."""
        return self.text + interval.format(self.ends) if self.ends else self.text


@dataclass(frozen=True)
class ModelRow:
    """One model's row in the table, with what the report says about that model.

    verdict           the text in the column "verdict"
    kept              its value as a share of the base's, by topic; a `share` of 1 means the same as the base
    details           further findings about it, which `Overview.remarks` joins into a line below the table
    repeats           the `details` and remarks that a terminal leaves out, since other lines name the same samples
    changes           a line on the change of each metric that has no share in the table
    distance          the distance between its samples and the base's, in DINOv2's embeddings
    fails_on_quality  whether it fails on quality, which makes its gains doubtful (see `has_false_gain`)
    status            the verdict as one of STATUS_ORDER; empty for the base, and if the gates do not fit its result
    to_base           with --same-seed, its PSNR, SSIM and LPIPS to the base's samples, by head
    is_student        whether it counts as a student, and so has an `Answer` above the table
    key_metrics       the metrics that decide its verdict, or answer the suite's question
    key_topics        the topics in `kept` that belong to these metrics
    """

    label: str
    saved: SavedResult
    verdict: str
    speedup: Speedup | None = None
    kept: Mapping[str, ShareOfBase] = field(default_factory=dict)
    details: Sequence[str] = ()
    repeats: Collection[str] = ()
    changes: Sequence[str] = ()
    distance: Estimate | None = None
    fails_on_quality: bool = False
    status: str = ""
    to_base: Mapping[str, ValueToBase] = field(default_factory=dict)
    is_student: bool = False
    key_metrics: Collection[str] = ()
    key_topics: Collection[str] = ()

    @property
    def caveats(self) -> list[str]:
        """Warnings about this model's means: a line if blank clips inflate the dynamic degree (the share of clips that
        count as moving), and the `missing_values`."""
        lines = [f"{self.label}: {blank_note(metric)}" for metric in self.saved.result.metrics if blank_note(metric)]
        return [*lines, self.missing_values] if self.missing_values else lines

    @property
    def missing_values(self) -> str:
        """A line that says if a metric has no value for some of the prompts; otherwise empty."""
        result = self.saved.result
        sparsest = min(result.metrics, key=lambda metric: metric.n, default=None)
        if sparsest is None or sparsest.n >= result.expected:
            return ""
        return f"{self.label}: {title(sparsest.name)} has {sparsest.n} of {result.expected} {result.units}"

    def has_false_gain(self, topic: str) -> bool:
        """Return whether the model fails on quality, and yet exceeds the base in a topic that artefacts inflate."""
        is_higher = topic in self.kept and round(self.kept[topic].share, 2) > 1
        return self.fails_on_quality and topic.endswith(RAISED_BY_ARTEFACTS) and is_higher

    @property
    def speed(self) -> Speed | None:
        return self.saved.result.speed

    def value_cell(self, name: str, interval: str = "") -> str:
        """Return the mean of a metric, or ABSENT if this model lacks it. `interval` is the format string of the
        interval, such as " ({})"; the default shows no interval."""
        metric = self.saved.result.metric(name)
        if metric is None:
            return ABSENT
        text = figure(metric.value, metric.unit)
        if metric.interval:
            ends = f"{figure(metric.interval.low, metric.unit)} to {figure(metric.interval.high, metric.unit)}"
            text += interval.format(ends.replace("\xa0%", ""))  # only the mean shows the per cent sign
        return text.replace("\xa0", " ")

    def cost_cells(self) -> dict[str, str]:
        """Return the cells of the NFE, the seconds and the speed-up, by head. UNRELIABLE replaces a doubtful time."""
        cells = dict.fromkeys((NFE, SECONDS, SPEEDUP), ABSENT)
        if self.speed is None:
            return cells
        cells[NFE] = str(self.speed.network_calls or ABSENT)
        cells[SECONDS] = UNRELIABLE if self.speed.doubt else rounded(self.speed.seconds)
        if self.speedup and self.speedup.end_to_end is not None:
            cells[SPEEDUP] = UNRELIABLE if self.speedup.doubt else f"{rounded(self.speedup.end_to_end)}x"
        return cells


@dataclass(frozen=True)
class Answer:
    """What a report says first about a student: one sentence, and a short list of further causes and caveats."""

    headline: str
    remarks: Sequence[str] = ()


def distance_text(distance: Estimate, interval: str = " ({})") -> str:
    """Return a distance with its interval, such as "37 (18 to 56)". `interval` is the format string of the interval."""
    return f"{distance.value:z.0f}" + interval.format(f"{distance.low:z.0f} to {distance.high:z.0f}")


def _each_once(groups: Iterable[Iterable[str]]) -> list[str]:
    """Return the names in all groups, each once, in the order in which they first appear."""
    return list(dict.fromkeys(chain.from_iterable(groups)))
