"""The sentences that explain a verdict. To reword a sentence, change its template here.

The other files of this folder choose a template, and fill in its fields. The screen, Markdown, HTML, JUnit XML and JSON
all get their text from those files. A `topic` is a noun such as "motion", and a `metric` is a title such as "optical
flow". `units` is "prompts" or "groups of samples", and `prompts` is a number with its unit, such as "10 prompts".

Three things bring their own words: a fault has its description in artefacts/faults.py, a caveat is worded next to its
cause in judging/, and the advice on training is in remedies.py.
"""

from ...judging.checks import FAILED, PASSED, UNDECIDED
from ...judging.comparison import CameraRole
from ...judging.evidence import Basis

# What a student keeps, as in "it keeps 91 % of the motion"

KEEPS = "it keeps {percent:.0f} % of the {topic}"
KEEPS_ABOUT = "it keeps about {percent:.0f} % of the {topic}"
KEEPS_ONLY = "it keeps only {percent:.0f} % of the {topic} ({interval})"
KEEPS_SHARES = "keeps {shares}"  # one or more of SHARE, in the JSON's `answer`
SHARE = "{percent:.0f} % of the {topic} ({interval})"
HAS_MORE = "it has {percent:.0f} % of the base's {topic}"
HAS_ABOUT_MORE = "it has about {percent:.0f} % of the base's {topic}"
HAS_FAR_MORE = "it has far more {topic} than the base"
SUBJECTS_KEEP = "its subjects keep {percent:.0f} % of theirs ({interval})"
SUBJECTS_KEEP_ONLY = "its subjects keep only {percent:.0f} % of their motion"
CAMERA_IN_LOSS = {
    CameraRole.NONE: "",
    CameraRole.POSSIBLE_CAUSE: ", perhaps because its camera keeps only {percent:.0f} % of its motion",
    CameraRole.MAIN_CAUSE: ", mostly because its camera keeps only {percent:.0f} % of its motion",
}
OVER_WHOLE_FRAME = "over the whole frame {answer}"
BY_METRIC = "by {metric} {answer}"
CAMERA_MOVES_MORE = "the camera moves more"
CAMERA_MOVES_AS_MUCH = "the camera moves as much"
NO_GATE_JUDGES = "no gate judges this"
NO_LARGE_LOSS = "its {topic} shows no large loss ({figure})"
HAS_NO_GATE = "its {topic} has no gate ({figure})"
ONLY_THUMBNAILS = "only thumbnails judged its {topic} (similarity {size})"
SPOILT_BY_ARTEFACTS = "artefacts make its {topic} impossible to judge"
MAY_BE_INFLATED = "its {topic} cannot be judged, as artefacts may inflate the metric"
ARTEFACT_CAVEAT = "artefacts also raise motion and diversity"
STILL_BASE = "the base has no visible motion to lose"
NOTHING_TO_COMPARE = "no metric can be compared"

# How a sentence names the basis of its figure, and the first baseline

BASIS_WORDS = {Basis.TYPICAL: "in the typical prompt", Basis.AT_EQUAL_CONTRAST: "at equal contrast"}
TOPIC_ON_BASIS = {Basis.TYPICAL: "typical {topic}", Basis.AT_EQUAL_CONTRAST: "equal-contrast {topic}"}
MORE_AS_MEASURED = "{percent} % more as measured"
LESS_AS_MEASURED = "{percent} % less as measured"
SAME_AS_MEASURED = "no change as measured"
SINCE_FIRST = "since the first baseline"

# A failure

FELL = "{metric} fell by {size} ({interval})"
ROSE = "{metric} rose by {size} ({interval})"
LOST_DIVERSITY = "it lost diversity: {change}"
LOSS_FROM_CONTRAST = "it has {tone}, so {loss}"
NOT_NON_INFERIOR = "{estimate}; {prompts} cannot prove it non-inferior"
NOT_FAST_ENOUGH = "it is not as fast as the gates require"
ITS_METRIC_CANNOT_BE_JUDGED = "its {metric} cannot be judged"
SECOND_ARTEFACT = "{number} show {artefact}"
FAILS_ON = "it fails on {titles}"
ALSO_FAILS_ON = "it also fails on {titles}"
ALSO_FAILED = "also failed: {count}"

# An undecided gate

PROBABLY_LOST = "it probably lost {percent:.0f} % of the {topic}"
MAY_HAVE_LOST = "it may have lost {percent:.0f} % of the {topic}"
SUBJECTS_PROBABLY_LOST = "its subjects probably lost {percent:.0f} % of their motion"
SUBJECTS_MAY_HAVE_LOST = "its subjects may have lost {percent:.0f} % of their motion"
PROBABLY_LOST_DIVERSITY = "it probably lost diversity ({figure})"
MAY_HAVE_LOST_DIVERSITY = "it may have lost diversity ({figure})"
PROBABLY_FELL = "its {metric} probably fell by {size}"
PROBABLY_ROSE = "its {metric} probably rose by {size}"
MAY_HAVE_FALLEN = "its {metric} may have fallen by {size}"
MAY_HAVE_RISEN = "its {metric} may have risen by {size}"
LOOKS_FINE = "its {topic} looks fine ({figure})"
IS_BORDERLINE = "its {topic} is borderline ({figure})"
IS_UNCERTAIN = "its {topic} is uncertain ({figure})"
SHOWS_NO_LOSS = "it shows no loss of {topic} ({figure})"
PERCENT_KEPT = "{percent:.0f} % kept"
PERCENT_OF_BASE = "{percent:.0f} % of the base's"
CONTRAST_LOWERS = "it has {tone}, which lowers its {topic}"
CONTRAST_MAY_LOWER = "it may have {tone}, which would lower its {topic}"
ALSO_UNDECIDED = "also undecided: {estimate}"

# Why a verdict is undecided

TOO_FEW = "{prompts} are too few"
TOO_FEW_TO_BE_SURE = "{prompts} are too few to be sure"
ONE_IS_TOO_FEW = "{prompts} is not enough"
ONE_IS_TOO_FEW_TO_BE_SURE = "{prompts} is not enough to be sure"
TOO_FEW_IN_BRIEF = "too few {units}"
TOO_FEW_SEEDS = "{seeds} seeds are too few on these {number} prompts"
TRY_SEEDS = "try {seeds} seeds"
LOOK_AT_THEM = "so look at them"
LOOK_AT_SAMPLES = "look at the {samples}"
NOTHING_MEASURED = "no gate has measured anything"
SEEMS_TOO_SLOW = "it seems too slow"
TIME_AGAIN = "{doubt}, so time it again"
UNCERTAIN_IN = "it is uncertain in {titles}"

# The rest of the headline, and its remarks

FIRST_LINE = "{suite}: {student} against {base}: {headline}"
ABOUT_MODEL = {PASSED: "{label} passed", UNDECIDED: "{label} is undecided", FAILED: "{label} FAILED"}
AMONG_OTHER_CAVEATS = "among other caveats"
WITH_CAVEATS = "but with caveats"
SAME_FILES = "both folders hold the same files: was the student's LoRA applied?"
UNCHANGED = "it is unchanged, with the same files as its baseline"
GATES_ALLOW = "the gates allow {names}, which would fail"
HAS_TONE = "it has {tones}"
MORE_TONE = "{size} more {aspect}"
LESS_TONE = "{size} less {aspect}"

# What a pass does not cover

NOT_CHECKED = "not checked: {gaps}"
UNCHECKED_NEWER = "{metric} (the base's result is too old)"
TO_CHECK = "to check, run: {command}"
REPEAT_BASE = "to check, repeat the pdmd bench that made the base"

# The answer on one metric, as in "36 % less motion (34 to 38), more than the 20 % allowed"

NO_CHANGE = "no change"
NO_CLEAR_CHANGE = "no clear change ({loss} {worse} to {gain} {better})"
NO_CLEAR_CHANGE_OPEN_ENDED = "no clear change (at most {loss} {worse})"
ALL_PROMPTS_ALIKE = "all prompts alike"
ONE_PROMPT_STOPPED = "1 of {total} prompts has lost all motion"
PROMPTS_STOPPED = "{number} of {total} prompts have lost all motion"
WITHIN_MARGIN = "{change}, within the {margin} allowed"
BEYOND_MARGIN = "{change}, more than the {margin} allowed"
PROBABLY_BEYOND_MARGIN = "{change}, probably more than the {margin} allowed"
PERHAPS_BEYOND_MARGIN = "{change}, perhaps more than the {margin} allowed"
TOO_FEW_TO_JUDGE = "{change} in {prompts}, too few to judge"
CANNOT_BE_JUDGED = "cannot be judged: {reason}"
UNCLEAR = "unclear: {reason}"
NO_PAIR = "no pair can be compared"
ANSWER_SINCE_FIRST = "since the first baseline ({date}): {answer}"
OTHER_SAMPLER = "the samplers differ: {student}, and {base} for the base"
OTHER_SHIFT = "the time shifts differ: {student:.3g}, and {base:.3g} for the base"
OTHER_NOISE = "each seed gave the two other noise, so the samples of a pair are unrelated"

# The legends of the tables, and the details of a test case in JUnit XML

INTERVALS = "Ranges are {percent:.3g} % confidence intervals over {number} {units}."
INTERVALS_OVER_SEEDS = "Ranges are {percent:.3g} % confidence intervals on these {number} prompts, over their seeds."
NO_INTERVALS = "An interval needs {number} {units} or more."
RULE_OF_NOT_WORSE = "A gate fails if its whole range is worse than the allowed change."
RULE_OF_NON_INFERIOR = "A non-inferior gate fails if any part of its range is worse than the allowed change."
UNGATED_ROWS = "Rows without a verdict never fail, and have {percent:.3g} % intervals."
SECONDARY_FOOTNOTE = "{mark} This secondary metric shows no clear loss, so it does not affect the verdict."
GEOMETRIC_FOOTNOTE = "{mark} Geometric mean."
MEASURED_FOOTNOTE = "{mark} Mean of all prompts as measured, whereas the change is corrected."
UNRELIABLE_TIMING = "The timing is unreliable: {doubt}."
GATE_LEGEND = (
    "Gates: {gates}. Loss: the end of its interval that can fail the gate, {percent:g} % for all gates together. "
    "Catches: about the smallest true loss that fails the gate 4 times in 5, with this number of {units}."
)
LOSS_IS = "the loss is {bound}"
NO_LOSS_SHOWN = "no loss is shown"
PASSES_UNCHANGED = "passes an unchanged model {percent:.0f} % of the time"
WOULD_CATCH = "with this many samples, a true loss of {size} would usually fail the gate"
WOULD_FAIL = "it would fail, but the gates switch it off"

# The notes below the table

UNGUARDED = "nothing here checks that the samples show their prompts: look at them before you trust a gain"
NOT_IN_BOTH = "not in both results, so not judged: {titles}"

# What to do next

CONTINUE_BENCHMARK = "continue its benchmark with --until-decided, against this base and with these gates"
CONTINUE_WITH_SEEDS = "repeat its benchmark against this base and with these gates, which adds seeds"
TIME_BOTH = "time both in one benchmark on an idle device (--with-teacher); or lower min_speedup"
MEASURE_ALIKE = "measure {metric} in the same way for both models, or take out its gate"
LOOK_AT_WORST = "look at the samples whose {metric} changed most for the worse: {ids}"
LOOK_AT_PROMPTS = "look at {ids} ({reason})"
SAMPLES_WITH_FAULT = "{samples} that {description}"
GREATEST_LOSS = "greatest loss of {topic}"
IF_YOU_SEE_IT = "If you see it too, {diagnosis}"
LOOK_AT_SUBJECTS = "first look at the tinted frames on the page (--html). If the subjects really are slower, {advice}"
INCLUDE_PAIRS = "to include the pairs that were left out, {advice}"
GIVE_SAME_SEEDS = "give both models the same --seeds"
IF_ONLY_ACCELERATED = "{advice}. If it is no trained student, but the base on a faster engine, {engine_advice}"
JUDGE_AS_CACHE = "if it is only the base with a cache or a lower precision, add {options}; otherwise, {advice}"
SAMPLE_MORE_SEEDS = "sample more seeds{cost}: {command} --seeds {seeds}"
REPEAT_WITH_SEEDS = "repeat the benchmark of both models with --seeds {seeds}, or seeds={seeds} in Python{cost}"
THEN_ACCEPT = "then make the base's new result the baseline with --accept"
OUT_OF_REACH = "no affordable number of samples is likely to decide it, so judge the samples by eye"
TOO_MANY_PROMPTS = "a verdict would probably take more than {number} prompts, so judge the samples by eye"
MORE_PROMPTS = "compare more prompts"
MORE_SAMPLES = "compare more samples"
LARGER_LIMIT = "{advice} (a larger --limit in the benchmark of both models)"
FOR_A_VERDICT = "for a verdict, {advice}"
FROM_SAME_NOISE = "{advice}, from the same noise for both models"
RAISE_LIMIT = "{advice}: leave out --limit, or raise it"
WITHOUT_LIMIT = "{advice}: leave out --limit to measure all {number} of the suite"
THEN_OWN_PROMPTS = "{advice}, or give a longer file of your own with --prompts"
LONGER_FILE = "{advice}: the suite has only these {number}, so give a longer file of your own with --prompts"
START_WITH_SUITE = "{advice}, starting with the suite's {number}: {command}"
PICK_FROM_SUITE = "{advice}, which you can pick from the suite's {number}: {command}"
