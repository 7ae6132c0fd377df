"""Which edits of a metric's file make it other code. Too few would judge values of two scales against each other, and
too many would have people measure their base again for a comment."""

from dataclasses import replace
from pathlib import Path

import pytest

from pdmd.benchmark.metric_record import MetricCode
from pdmd.benchmark.running.metric_code import code_in_file, code_in_memory

SOURCE = """
import numpy as np
from units import WHITE
from project.sizes import SIZE
from pdmd.benchmark.metrics.common.spec import MetricSpec

MARGIN, UNUSED = 0.03, 1
POWER = 2
settings = replace(Settings(), scale=10)
net = Net(settings)
net.load("head.npy")
tune(net, 0.5)
net.resize(SIZE, trunk=Path(__file__).parent / "checkpoints" / "trunk.npy")

@add_step
def gain(x):
    return 7 * x

def red(sample):
    return net(np.mean(sample.frames[..., 0]) / WHITE) ** POWER

plain = MetricSpec("share", "higher", of_sample=red, title="red")
warmth = replace(tuned(plain), margin=MARGIN)
"""


FILES = {
    "mine.py": SOURCE,
    "units.py": "WHITE = 255",
    "project/__init__.py": "from . import model",
    **dict.fromkeys(["project/model.py", "project/sizes.py"], "SIZE = 1"),
    **dict.fromkeys(["head.npy", "other.npy", "checkpoints/trunk.npy", "checkpoints/student.npy"], "1"),
}


@pytest.fixture
def difference(tmp_path: Path):
    def code():
        return code_in_file(tmp_path / "mine.py", "warmth", version=(tmp_path / "mine.py").read_text())

    def after_edit(file: str, old: str, new: str) -> str:
        for name, text in FILES.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_text(text)
        before, text = code(), (tmp_path / file).read_text()
        assert old in text
        (tmp_path / file).write_text(text.replace(old, new))
        return before.difference(code())

    return after_edit


@pytest.mark.parametrize(
    ("file", "old", "new"),
    [
        ("mine.py", "0.03", "0.02"),
        ("mine.py", "POWER = 2", "POWER = 2\n@torch.no_grad()\ndef unused(): pass"),
        ("mine.py", "POWER = 2", "POWER = 2\nLIMIT: float = 0.1\ncold: MetricSpec = MetricSpec('', 'lower')"),
        ("mine.py", "POWER = 2", "POWER = 2\ncold = spec.MetricSpec('', 'lower')"),
        ("mine.py", "POWER = 2", "POWER = 2\nblue = functools.partial(red, channel=2)"),
        ("mine.py", 'title="red"', 'title="warm"'),
        ("mine.py", "margin=MARGIN", "margin=0.1, diagnosis='too cold'"),
        ("mine.py", "(sample):\n", '(\n    sample,\n):\n    """The red channel."""\n    # a comment\n'),
        ("mine.py", '"head.npy"', "'head.npy'"),
        ("mine.py", "import numpy as np\nfrom units import WHITE", "from units import WHITE\nimport os, numpy as np"),
        ("mine.py", "warmth =", "cold = MetricSpec('', 'lower', of_sample=lambda sample: net.run(sample))\nwarmth ="),
        ("mine.py", "MARGIN)\n", "MARGIN)\nif __name__ == '__main__':\n    print(warmth.of_sample(None))\n"),
        ("mine.py", "POWER = 2", "POWER = 2\ndef make(prompt, seed): return np.load('other.npy')"),
        ("mine.py", "red(sample)", "red(sample: object) -> float"),
        ("checkpoints/student.npy", "1", "2"),
        ("project/model.py", "1", "2"),
        ("units.py", "255", "255  # levels"),
        ("other.npy", "1", "2"),
        ("mine.py", 'title="red"', "version=1"),
        ("mine.py", "POWER = 2", "POWER = 2\npipe = load(steps=4)\npipe.to('cpu')\npipe.shift = 3"),
        ("mine.py", "POWER = 2", "POWER = 2\ndef make(prompt, seed): return 1\nmake.fps = 8"),
        ("units.py", "255", "255\nimport torch\ndef timesteps(): return torch.ones(4)"),
    ],
)
def test_an_edit_that_changes_no_value_is_the_same_code(file: str, old: str, new: str, difference) -> None:
    assert difference(file, old, new) == ""


@pytest.mark.parametrize(
    ("file", "old", "new", "words"),
    [
        ("mine.py", "..., 0", "..., 2", "other code"),
        ("mine.py", "POWER = 2", "POWER = 3", "other code"),
        ("mine.py", "POWER = 2", "POWER = 2\nif True:\n    POWER += 1", "other code"),
        ("mine.py", "POWER = 2", "POWER = 2\nPOWER: int = 3", "other code"),
        ("mine.py", "POWER = 2", "POWER = 2\nif __name__ == '__main__': pass\nelse: POWER = 3", "other code"),
        ("mine.py", "0.5)", "0.6)", "other code"),
        ("mine.py", "head.npy", "other.npy", "other code"),
        ("mine.py", "Net(settings)", "Net(settings)\nnet.scale = 100", "other code"),
        ("mine.py", "7 * x", "8 * x", "other code"),
        ("mine.py", "POWER = 2", "POWER = 2\nnp.LOW, np.HIGH = 0, 1", "other code"),
        ("mine.py", "scale=10", "scale=100", "other code"),
        ("mine.py", "import numpy as np", "import cupy as np", "other code"),
        ("mine.py", "POWER = 2", "POWER = 2\nimport units\nunits.WHITE = 1", "other code"),
        ("mine.py", "0.5)", "0.5)\nmissing = load(model=net)", "other code"),
        ("mine.py", "0.5)", "0.5)\nmissing = WHITE.load_state_dict({})", "other code"),
        ("mine.py", "0.5)", "0.5)\nmissing = load(WHITE, {})", "other code"),
        ("project/sizes.py", "1", "2", "other code"),
        ("checkpoints/trunk.npy", "1", "2", "other weights in trunk.npy"),
        ("units.py", "255", "2.55", "other code"),
        ("head.npy", "1", "2", "other weights in head.npy"),
    ],
)
def test_an_edit_that_may_change_values_is_noticed(file: str, old: str, new: str, words: str, difference) -> None:
    assert difference(file, old, new) == words


@pytest.mark.parametrize(
    "use",
    [
        "from tools import to_unit as unit",
        "from tools import *\nunit = to_unit",
        "import tools as t\nunit = t.to_unit",
        "import tools\nunit = getattr(tools, 'to_unit')",
        "def unit(x):\n    from tools import to_unit\n    return to_unit(x)",
    ],
)
def test_of_a_shared_module_only_what_the_metric_reaches_is_known_to_count(use: str, tmp_path: Path) -> None:
    def code(white: int = 255, steps: int = 4, checkpoint: str = "1"):
        tools = f"WHITE = {white}\ndef to_unit(x): return x / WHITE\npipe = build('model.npy', {steps})"
        (tmp_path / "tools.py").write_text(tools)
        (tmp_path / "model.npy").write_text(checkpoint)
        return code_in_file(tmp_path / "mine.py", "level", "")

    (tmp_path / "mine.py").write_text(f"{use}\ndef level(sample): return unit(sample.frames)")
    before = code()
    assert before.difference(code(white=1)) == "other code"
    for after in code(steps=2), code(checkpoint="22"):
        assert not before.difference(after)
        assert before.difference(after, include_unreached=True)


def test_the_checksum_is_the_one_that_0_12_stored(difference, tmp_path: Path) -> None:
    difference("mine.py", "", "")
    assert code_in_file(tmp_path / "mine.py", "warmth", "").checksum.startswith("72ed519691b7608e")


def test_a_counter_is_no_code_but_a_constant_is() -> None:
    calls, factor = 0, 1

    def level(sample):
        nonlocal calls
        calls += 1
        return factor

    before = code_in_memory(level, "")
    level(None)
    assert before.difference(code_in_memory(level, "")) == ""
    factor = 2
    assert before.difference(code_in_memory(level, "")) == "other code"


@pytest.mark.parametrize("space", ["\N{IDEOGRAPHIC SPACE}", "\N{NO-BREAK SPACE}"])
@pytest.mark.parametrize(
    "line",
    ["label = TEXT", "label = TEXT.strip()", "label = str(TEXT)", "if TEXT: pass", "@named(TEXT)\ndef other(): pass"],
)
def test_a_name_is_followed_out_of_an_f_string_with_an_unprintable_space(line: str, space: str, tmp_path: Path) -> None:
    def code(width: int, steps: int):
        (tmp_path / "tools.py").write_text(f"WIDTH = {width}\nSTEPS = {steps}")
        return code_in_file(tmp_path / "mine.py", "level", "")

    line = line.replace("TEXT", "f\"{'" + space + "'.join('ab'):{tools.WIDTH}}\"")
    (tmp_path / "mine.py").write_text(f"import tools\n{line}\ndef level(sample): return len(label)", "utf-8")
    before = code(width=8, steps=4)
    assert before.difference(code(width=9, steps=4))
    assert not before.difference(code(width=8, steps=2))


def test_only_known_checksums_under_one_stated_version_show_an_edit() -> None:
    code = MetricCode("bytes", "code", {"head.npy": "weights"}, stated_version="1")
    assert replace(code, checksum="edited").is_edit_of(code)
    assert replace(code, weights={"head.npy": "tuned"}).is_edit_of(code)
    assert not replace(code, version="with a comment").is_edit_of(code)
    assert not replace(code, checksum="edited", stated_version="2").is_edit_of(code)
    assert not MetricCode("1", stated_version="1").is_edit_of(code)
