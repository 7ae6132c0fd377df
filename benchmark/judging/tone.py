"""Describes how the contrast, the colour and the brightness have changed, as in "contrast: +12 %".

Good students change the tone too, so it has no gate, and is only reported.
"""

import numpy as np

from .align.aligned_results import AlignedResults
from .align.sample_statistics import CONTRAST, statistic_by_prompt
from .change_records import ToneChange
from .changes import as_figure, equal_tails
from .gates import losses_of
from .paired_values import PairedValues
from .scales import Ratio

#: The column of items.csv behind each aspect of tone. All are in grey levels.
TONE_COLUMNS = {"contrast": CONTRAST, "colour": "colour", "brightness": "grey_mean"}
#: Less than this many grey levels can hardly be seen, such as the colour of a grey picture.
MIN_VISIBLE_LEVELS = 4.0


def tone_of(results: AlignedResults, level: float) -> tuple[ToneChange, ...]:
    """Return the relative change of each aspect of tone that both results have, and that is visible in either."""
    tone = []
    for name, column in TONE_COLUMNS.items():
        base_means, student_means = statistic_by_prompt(results, column)
        ids = [key for key in base_means if key in student_means]
        base = np.maximum([base_means[key] for key in ids], MIN_VISIBLE_LEVELS)
        student = np.maximum([student_means[key] for key in ids], MIN_VISIBLE_LEVELS)
        if ids and max(base.max(), student.max()) > MIN_VISIBLE_LEVELS:
            values = PairedValues(name, "higher", base, student, scale_name=Ratio.name)
            (loss,) = losses_of(values, equal_tails(level))
            tone.append(ToneChange(**vars(as_figure(loss, values)), aspect=name))
    return tuple(tone)
