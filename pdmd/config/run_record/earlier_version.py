"""Says what it means for a resumed run that an earlier version of pdmd began it.

A run's config.json shows which version that was, mostly by the keys that it lacks. `EarlierVersion.of` reads those
signs, so that the training loop need not know them. Where training has only changed, the run continues as it began.
Where a mistake has been corrected, the run continues with the correction, and the log says so.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pdmd.config import Config
from pdmd.plan import by_expert, expert_at
from pdmd.teachers import PIPELINE
from pdmd.teachers.adapters.student_header import by_transformer
from pdmd.teachers.sources.model_source import ModelSource
from pdmd.teachers.sources.published import CLIP


@dataclass(frozen=True)
class EarlierVersion:
    """How the version that began a run differs from today's. For a run that today's version began, all are False."""

    #: The first release had wrong formulas for the method tdm, the target x0 and the setting `t_shift`.
    had_wrong_formulas: bool
    #: Of a LoRA file that is merged into the teacher, early versions left out everything but the linear layers.
    merged_only_linear_layers: bool
    #: Up to 0.5.0, small updates were rounded away in bfloat16, and Wan had one time shift for samples of all sizes.
    #: The run keeps both. These versions could also merge LoRA files into the wrong one of a teacher's transformers.
    has_earlier_rules: bool
    #: Up to 0.6, the student's first network could start from the low-noise expert of a teacher such as Wan2.2.
    could_take_low_noise_expert: bool
    #: Up to 0.17.0, `lr_width` scaled a `warm_start_lr` that the user had set. The run keeps that.
    scales_warm_start_lr: bool

    @classmethod
    def of(cls, content: Mapping[str, Any]) -> EarlierVersion:
        """Read the parsed config.json of a run. Its key "made_of" is written when the run begins to train."""
        begun_with = content.get("made_of") or {}
        has_begun = bool(begun_with)
        return cls(
            had_wrong_formulas=has_begun and "threads" not in begun_with,
            merged_only_linear_layers=has_begun and "started_in" not in content,
            has_earlier_rules=has_begun and "rules" not in begun_with,
            could_take_low_noise_expert=bool(re.match(r"0\.[1-6]\.", str(content.get("pdmd")))),
            scales_warm_start_lr=has_begun and begun_with.get("rules") in (None, 2),
        )

    def restore_shift(self, teacher: Any) -> None:
        """Give the loaded teacher the time shift with which the run began."""
        if self.has_earlier_rules and teacher.kind == PIPELINE:
            # That is the shift of Wan's default size, 480 x 832, which CLIP (the settings for a video clip) holds.
            teacher.set_shift_for(CLIP.height, CLIP.width)

    def corrections(self, config: Config, teacher: ModelSource | None = None) -> list[str]:
        """Return a line for each corrected formula or merged weight that matters with the run's settings."""
        lines = []
        if self.had_wrong_formulas and (config.plan().target == "x0" or config.t_shift != 1):
            lines.append(
                "begun with an older pdmd, whose formulas for method tdm, target x0 and t_shift were corrected: the "
                "run continues with the new formulas; to use them from the first step, start it again with another "
                "--out"
            )

        if self.merged_only_linear_layers and config.lora_files:
            from pdmd.teachers.adapters.fine_tune import is_plain  # loads diffusers

            for file in config.lora_files:
                if not is_plain(Path(file)):
                    lines.append(
                        f"begun with an older pdmd, which left out what {file} changes besides linear layers, such as "
                        "norms: the run continues with the whole file; to use it from the first step, start it again "
                        "with another --out"
                    )

        if self.has_earlier_rules and teacher:
            files_in_right_order, _ = by_transformer(teacher, config.lora_files, strength=1.0)
            if files_in_right_order != config.lora_files:
                lines.append(
                    "begun with an older pdmd, which merged the files of teacher_lora into the wrong transformers: the "
                    "run continues with the right ones; to use them from the first step, start it again with another "
                    "--out"
                )
        return lines

    def first_expert_warning(self, config: Config, bounds: Sequence[float]) -> str:
        """Return a warning if the run's student started from the teacher's low-noise expert; otherwise "".

        `bounds` are the noise levels at which the teacher changes its expert. The earlier versions took the high-noise
        expert if the first step began at exactly t = 1. Otherwise the noise level in the middle of its steps decided.
        """
        first = by_expert(config.plan().phases)[0]
        middle_level = max((first.start + first.end) / 2, first.floor)
        took_low_noise = first.start != 1 and expert_at(middle_level, bounds) > 0
        if not (self.could_take_low_noise_expert and took_low_noise):
            return ""
        return (
            "begun with an older pdmd, which started the student from the teacher's low-noise expert, where the "
            "high-noise expert is now used; start the run again with another --out"
        )
