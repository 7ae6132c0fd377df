"""The simulated peaks of GPU memory beside the documented cards: the table in reports/speed/gpus.md.

python -m tests.scripts.card_peaks
"""

import re
from collections.abc import Callable
from pathlib import Path

from pdmd.config import make_config
from pdmd.train.memory.machine import GB, MARGIN
from tests.support.simulation import bench
from tests.support.simulation.run import CARDS, simulate

ROOT = Path(__file__).resolve().parents[2]
TEACHERS = "FLUX.2-klein-base-4B", "Z-Image", "Wan2.1-1.3B", "Wan2.1-14B"


def training(name: str, size: float) -> float:
    """Phased DMD by the default recipe, with validation. It needs more memory than the other methods."""
    return max(simulate(make_config("phased", name)).values())


#: A column of the table -> the function that returns its bytes, for a teacher's name and a card's usable bytes.
COLUMNS: dict[str, Callable[[str, float], float]] = {
    "training": training,
    "student": bench.student,
    "teacher, Euler": bench.euler_steps,
    "teacher, pipeline": bench.pipeline,
    "metrics": bench.measuring,
}


def documented_cards() -> dict[str, int]:
    """The card that docs/gpus.md names for each of TEACHERS, in the GB that it is sold with."""
    page = (ROOT / "docs/gpus.md").read_text(encoding="utf-8")
    cards = dict(re.findall(r"^\| `([\w.-]+)` \| (\d+) GB \| \d", page, re.MULTILINE))
    return {teacher: int(cards[teacher.lower()]) for teacher in TEACHERS}


def usable_bytes(card: int) -> float:
    """What a card has for tensors, without the margin for fragmentation and for CUDA itself."""
    return CARDS[card] * GB * (1 - MARGIN)


def main() -> None:
    print(f"| teacher | usable | {' | '.join(COLUMNS)} |")
    print("|---" * (2 + len(COLUMNS)) + "|")
    for teacher, card in documented_cards().items():
        size = usable_bytes(card)
        peaks = [peak(teacher.lower(), size) for peak in COLUMNS.values()]
        cells = [f"{value / GB:.1f}" for value in (size, *peaks)]
        print(f"| {teacher} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
