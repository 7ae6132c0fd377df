"""The first lines of `pdmd train --dry-run`, which say what the estimate is for."""

from typing import TYPE_CHECKING

from pdmd.config import Config
from pdmd.errors import visible
from pdmd.io.prompt_files.prompt_file import count
from pdmd.sample.settings_in_words import guidance_in_words, size_of_samples
from pdmd.train.data.sizes import parse_sizes
from pdmd.train.memory.estimate import count_prompts

if TYPE_CHECKING:  # they load diffusers
    from pdmd.teachers.families.pipeline import PipelineTeacher
    from pdmd.train.memory.sizes import Size


def plan_lines(config: Config, teacher: PipelineTeacher, size: Size) -> list[str]:
    """Return a run's method, samples, guidance, networks and prompts. The `teacher` needs no weights."""
    plan = config.plan()
    spacing = "on the teacher's own noise levels" if teacher.source.predicts_noise else f"with shift {config.shift:g}"
    networks = [f"student: {_training(config.student, config.student_rank)}"]
    if plan.has_fake:
        networks.append(f"critic: {_training(config.fake, config.fake_rank)}")
    rows = {
        "method": f"{config.method}, for {count(len(plan.experts), 'step')} {spacing}",
        "samples": size_of_samples(parse_sizes(config) or [size.resolution], size.frames),
        "teacher": guidance_in_words(teacher.guidance, size.guided),
        "trained": "; ".join(networks),
        "prompts": f"{count_prompts(config):,} from {visible(config.prompts or 'pdmd')}",
    }
    return [f"{label:9}{text}" for label, text in rows.items()]


def _training(kind: str, rank: int) -> str:
    return f"LoRA of rank {rank}" if kind == "lora" else "full fine-tuning"
