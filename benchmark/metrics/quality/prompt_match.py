"""Prompt match: how likely a vision-language model says that a sample shows its prompt.

This is VQAScore (Lin et al., ECCV 2024), by Qwen2.5-VL (features/qwen_vl.py).
"""

from __future__ import annotations

from ..common.diagnoses import OFF_PROMPT
from ..common.inputs import SampleView
from ..common.spec import MetricSpec, bounded


def prompt_match(sample: SampleView) -> float:
    return sample.network.shows(sample.prompt, sample.frames, sample.fps)


SPEC = MetricSpec(
    unit="probability of Yes",
    direction="higher",
    better="more like the prompts",
    worse="less like the prompts",
    title="prompt accuracy",  # no world has both this metric and `fidelity`
    interval=bounded(0, 1),
    network="qwen_vl",
    when_low="a vision-language model does not see what the prompt says",
    needs_prompt=True,
    of_sample=prompt_match,
    diagnosis=OFF_PROMPT,
)
