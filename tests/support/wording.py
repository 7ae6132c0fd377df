"""The wording of pdmd's messages, for the tests of the commands, of judging and of the reports.

A test asserts what the product has as data: a verdict, a cause's name, a count, an exit code. If only the sentence
tells one cause from another, the test names the kind of message from this table, with its figures:

    assert says(headline, wording.KEEPS_ONLY, percent=50, topic="motion")

So after rewording a message, change its line here. A line has only as much of the message as identifies it.

Words that the product keeps in a constant, such as `FAULTS["still"].description`, are imported from there, and
tests/benchmark/render/test_words.py pins them.

If a test asserts that a message is absent, some test has to find the same line of this table in a real message.
Otherwise the line could go out of date unnoticed, and the message would always seem absent.
"""

import re
from string import Formatter

from pdmd.benchmark.artefacts.faults import FAULTS

# A headline's figure
SHARE = "{percent} % of the {topic}"
KEEPS = f"it keeps {SHARE}"
KEEPS_ONLY = f"it keeps only {SHARE}"
KEEPS_ABOUT = f"it keeps about {SHARE}"
UNCERTAIN = "its {topic} is uncertain ({percent} %"
MAY_BE_INFLATED = "its {topic} cannot be judged, as artefacts may inflate the metric"
MAY_HAVE_LOST = f"it may have lost {SHARE}"
PROBABLY_LOST = f"it probably lost {SHARE}"
ROSE = "its {metric} rose by {amount} ("
MORE_CONTRAST = "{percent} % more contrast"
INFLATED = "{factor} times the base's {metric}"

# The rest of a headline, and the remarks below it
TOO_FEW_PROMPTS = "{count} prompts are too few"
NOT_PROVEN_NON_INFERIOR = "cannot prove it non-inferior"
ALSO_FAILS = "it also fails on {topics}"
GATES_ALLOW = "the gates allow"

# Artefacts
COUNT = "{count} of {total} {samples} {artefact}"
COUNT_WITH_BASE = "{count} (base: {base})"
ANOTHER_SCENE = "another scene"

# Caveats and notes
NOT_JUDGED = "{metric} was not judged ({cause})"
NOT_JUDGED_AGAINST_FIRST = "{metric} was not judged against the first baseline"
MEASURED_WITHOUT = "the {side} was measured without it"
LACK_FRAMES = "{count} of {total} clips lack frames"
STALE_RESULT = "the {side}'s result is stale"
METRIC_CHANGED = "{metric} has changed from version {before} to {after}"
SWAPPED = "the sides are swapped"
SHARED_PROMPTS = "prompts on both sides: {count}"
ONLY_SHARED_SEEDS = "only seeds that both sides have"

# Gates that cannot be judged
CANNOT_BE_JUDGED = "cannot be judged: {cause}"
ADD_METRIC = "add --metric FILE.py:{metric}"
OTHER_CODE = "the base was measured with other code; repeat the base's pdmd bench"
ANY_EDIT_COUNTS = "any edit of its file counts"
BASE_HAS_GATE = "has a gate on {metric}"
BASE_HAS_OTHER_CODE = "other code for {metric}"
UNREADABLE_GATES = "cannot read the gates {file}"

# Advice after a comparison
WHAT_TO_DO = "What to do"
LOOK_AT_WORST = "look at the samples whose {metric} changed most for the worse: {prompt}"
MORE_PROMPTS = "compare at least 20 prompts"
OUT_OF_REACH = "judge the samples by eye"
TEACHER_TIME = "add --with-teacher: its samples take about {seconds} s."

# Tables, and the lines around them
AT_LEAST = "at least {percent}"
STILL_BASE_CELL = "the base is still"
SHARE_COLUMN = "{topic} kept"
UNEVEN_BATCHES = "the batches took uneven times"
CHEAPEST_BASELINE = "{model} against {baseline}, the cheapest undistilled"
NO_BASELINE_AS_GOOD = "no undistilled teacher with up to {nfe} NFE keeps as much as {model}"
FAST_BASE = "the base {base} looks like the faster model ({nfe} NFE against {other_nfe})"
JOB_NEEDS = "a job needs {networks}; measure with {options}"
IF_NOT_TRAINED = "If it is no trained student"
IF_ONLY_A_CACHE = "if it is only the base with a cache"

# Headings and captions on a page
GREATEST_LOSS = "greatest loss of {topic}"

# Votes
VOTING_PROGRESS = "pair {number} of {total}"
PREFER_STUDENT = "the student; the student gets {percent} %"
PREFER_BASE = "the base; the student gets {percent} %"
NOTHING_TO_VOTE_ON = "both sides hold the same files"
UNREADABLE_SAMPLES = "cannot be read"
SAME_VOTER = "{file} and {other_file} are of one person"
BALLOT_LEFT_OUT = "{file} is left out"
VOTES_ON_OTHER_CLIPS = "{file}: {count} of {total} votes are on other clips"
NO_VOTES = "no votes ({cause}"
NO_VOTES_FILE = "no such file"

# Bad input
DID_YOU_MEAN = "did you mean '{name}'"
OUT_OF_RANGE = "{key} = {value} is out of range"
NO_FILE = "{file} does not exist"
UNUSABLE_DEVICE = "device '{device}' cannot be used here"
FOLDER_IN_USE = "another process is using {folder}; wait until it ends, or choose another --out"
SUITES_DIFFER = "suite differs, {suite} in {result}, {other_suite} in {other_result}"
NAMED_TWICE = "named twice"
OUTPUTS_COLLIDE = "{option} would replace what {other_option} writes to {file}"
NO_CFG = "no CFG to leave out"
NO_STEPS = "takes no steps"
NO_PROMPTS = "takes no prompts: leave out --set prompts"
NO_HEIGHT_OPTION = "takes no height; leave it out"
NO_HEIGHT_IN_FILE = NO_HEIGHT_OPTION + " of pdmd.json"
NO_PICTURES = "every metric needs pictures"
ONLY_AT_SIZE = "only at --height {height} --width {width}"
TOO_FEW_SEEDS = "from {least}"

# What a benchmark logs
FILES_MATCHED_BY_ID = "matched by prompt id"

# Advice on a training
LAST_GOOD_CHECKPOINT = "the last good checkpoint is {checkpoint}"
DIVERGED_CHECKPOINT = "{checkpoint} may have diverged already; delete it"
INTACT_CHECKPOINT = "{checkpoint}, which is whole"
NOTHING_SAVES_MEMORY = "no setting of this run saves more"
START_A_NEW_RUN = "another --out and --set start_from={run}"
START_FROM_CHECKPOINT = "name its teacher and add --set {setting};"
MOVE_DAMAGED_LOG = "move it out of the run"
ADD_LONG_PROMPTS = "add at least {count} of"
MERGE_ADAPTERS = "save it with plain weights, with adapters merged"
NO_ROOM_FOR_CHECKPOINT = "{cause}; make room and use --resume"
SIZE_NOT_CHECKED = "memory, disk space and time were not checked: cannot read the size"

# How a command ends
CANNOT_LOAD = "cannot load {model}"
OUT_OF_MEMORY_IN_LOADING = f"out of memory: {CANNOT_LOAD}"
OUT_OF_MEMORY_IN_TRAINING = "out of memory during: a training step; continue with: {command}"
MISSING_LIBRARY = "this needs {library}, which is not installed; run: {command}"
DEFECT = "unexpected {error}"
REPORT_THE_DEFECT = "report it"
INTERRUPTED = "interrupted"

# pdmd doctor
TEACHER_WORKS = "sprites generates {height} x {width} pixels"
VIDEO_WORKS = "wrote and read H.264: {frames} frames"

#: Every way in which a headline states a share of the base.
SHARES_KEPT = KEEPS, KEEPS_ONLY, KEEPS_ABOUT, UNCERTAIN
SHARES_LOST = MAY_HAVE_LOST, PROBABLY_LOST


def pattern(message: str, **values: object) -> str:
    """A regular expression for a message with these values in its fields, as for `pytest.raises`. A field without a
    value matches any one word or number, and becomes a group of that name."""
    expression, fields = "", set()
    for words, field, _, _ in Formatter().parse(message):
        expression += re.escape(words)
        fields.add(field)
        if field in values:
            expression += rf"(?<!\d){re.escape(str(values[field]))}(?!\d)"  # 4 is not found in 14 or in 40
        elif field:
            expression += rf"(?P<{field}>\S+)"
    assert values.keys() <= fields, f"{message!r} has no field for some of {values}"
    return expression


def says(text: str, message: str, **values: object) -> re.Match[str] | None:
    """Where the text has this message, or None. The match has the fields that were not given, by name."""
    return re.search(pattern(message, **values), text)


def count_of(artefact: str, count: int, total: int, samples: str) -> str:
    """An artefact's count by the artefact's name: "8 of 8 clips stand still" for ("still", 8, 8, "clips")."""
    return COUNT.format(count=count, total=total, samples=samples, artefact=FAULTS[artefact].description)
