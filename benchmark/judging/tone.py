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
#: Less than this many grey levels can hardly be seen, so smaller values are raised to this floor. Otherwise a colour
#: that goes from 0.1 to 0.3, in pictures that look grey on both sides, would be reported as "+200 %".
MIN_VISIBLE_LEVELS = 4.0


def tone_of(results: AlignedResults, level: float) -> tuple[ToneChange, ...]:
    """Return the relative change of each aspect of tone that both results have, and that is visible in either."""
    tone = []
    for name, column in TONE_COLUMNS.items():
        base_means, student_means = statistic_by_prompt(results, column)
        ids = [key for key in base_means if key in student_means]
        base = np.maximum([base_means[key] for key in ids], MIN_VISIBLE_LEVELS)
        student = np.maximum([student_means[key] for key in ids], MIN_VISIBLE_LEVELS)
        if not ids or max(base.max(), student.max()) <= MIN_VISIBLE_LEVELS:
            continue
        # The gates' code computes the ratio and its interval, but as a loss, and so it needs a direction. Tone has no
        # better direction. With "higher", `as_figure` turns that loss back into student / base - 1.
        values = PairedValues(name, "higher", base, student, scale_name=Ratio.name)
        (loss,) = losses_of(values, equal_tails(level))
        figure = as_figure(loss, values)
        tone.append(ToneChange(**vars(figure), aspect=name))
    return tuple(tone)
