"""The metric `prompt_match` says whether a sample shows its prompt. It is VQAScore (Lin et al., ECCV 2024).

A vision-language model, by default Qwen2.5-VL (features/qwen_vl.py), is asked whether the sample shows the prompt. The
value is the probability that it answers "Yes".
"""

from ..common.inputs import SampleView
from ..common.spec import OFF_PROMPT, MetricSpec, bounded


def prompt_match(sample: SampleView) -> float:
    return sample.network.shows(sample.prompt, sample.frames, sample.fps)


SPEC = MetricSpec(
    unit="probability of Yes",
    direction="higher",
    better="more like the prompts",
    worse="less like the prompts",
    title="prompt accuracy",  # `fidelity` has the same title, but no model gets both metrics
    interval=bounded(0, 1),
    network="qwen_vl",
    when_low="a vision-language model does not see what the prompt says",
    needs_prompt=True,
    of_sample=prompt_match,
    diagnosis=OFF_PROMPT,
)
