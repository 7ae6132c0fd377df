"""The package as users install it: the files in the wheel, and its commands in a new environment."""

import json
import re
import sys
import tomllib
import zipfile
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from pdmd.io.libraries.requirements import FEATURES, FLOORS
from pdmd.version import __version__
from tests.support.installation import FOLDERS, ROOT, build_wheel, run
from tests.support.two_folders import write_clips

pytestmark = pytest.mark.integration

ONLY_IN_A_CHECKOUT = "pdmd/docs/live/", "pdmd/docs/website.css"


def expected_files() -> set[str]:
    """Every file of the folders that users need, where the wheel should have it."""
    files = set()
    for folder, inside in FOLDERS.items():
        for path in (ROOT / folder).rglob("*"):
            parts = path.relative_to(ROOT / folder).parts
            junk = any(p.startswith(".") or p == "__pycache__" for p in parts) or path.suffix in {".pyc", ".pyo"}
            name = "/".join((inside, *parts))
            if path.is_file() and not junk and not name.startswith(ONLY_IN_A_CHECKOUT):
                files.add(name)
    return files


def test_wheel_holds_every_file_and_no_generic_top_level_name(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = set(archive.namelist())
    expected = expected_files()
    assert {"pdmd/py.typed", "pdmd/benchmark/__init__.py", "pdmd/prompts/sprites/motion.jsonl"} <= expected
    missing = sorted(expected - names)
    assert not missing, f"not in the wheel, see package-data in pyproject.toml: {missing}"
    (info,) = {name.split("/")[0] for name in names} - {"pdmd"}  # neither benchmark nor prompts nor tests
    assert info.endswith(".dist-info")
    assert f"{info}/licenses/LICENSE" in names
    strange = sorted(n for n in names - expected if not n.startswith((info, "pdmd/docs/more/")))
    assert not strange, f"in the wheel, not in the checkout: {strange}"


def test_the_links_of_the_installed_manual_lead_to_files(wheel: Path, tmp_path: Path) -> None:
    """People read the pages there too, since messages name them."""
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path)
    links = []
    for page in (tmp_path / "pdmd/docs").rglob("*.md"):
        paths = re.findall(r"""(?:\]\(|src=")(?!https?:)([^)#\s"]+)""", page.read_text(encoding="utf-8"))
        links += [page.parent / path for path in paths]
    assert [link for link in links if not link.exists()] == []
    targets = {link.resolve() for link in links}
    assert tmp_path / "pdmd/benchmark/metrics/optical_flow.py" in targets
    assert tmp_path / "pdmd/docs/more/reports/cifar/README.md" in targets


def test_wheel_stands_before_the_checkout(installed: Path, tmp_path: Path) -> None:
    code = (
        "import importlib.resources as r, json, pdmd, pdmd.benchmark, sys;"
        "prompts = str(r.files('pdmd.prompts') / 'sprites/motion.jsonl');"
        "print(json.dumps([sys.prefix, pdmd.__file__, pdmd.benchmark.__file__, prompts]))"
    )
    prefix, *files = json.loads(run(installed / "python", "-c", code, cwd=tmp_path).splitlines()[-1])
    for file in files:
        assert Path(file).is_file()
        assert Path(file).is_relative_to(prefix), f"{file} is not of the wheel"


@pytest.mark.long
def test_a_short_training_from_another_folder(installed: Path, tmp_path: Path) -> None:
    settings = ["--set", "generator_steps=4", "--set", "probe_every=0"]
    run(installed / "pdmd", "train", "--teacher", "mixture", *settings, "--out", "X", cwd=tmp_path)
    rows = [json.loads(line) for line in (tmp_path / "X" / "metrics.jsonl").read_text().splitlines()]
    assert [row["step"] for row in rows] == [1, 2, 3, 4]
    assert (tmp_path / "X" / "student").is_dir()


def compare_only() -> list[str]:
    """The packages that compare-only.txt asks for. Their versions are those of constraints.txt."""
    return [line for line in (ROOT / "compare-only.txt").read_text().splitlines() if not line.startswith("#")]


def test_compare_only_asks_for_a_part_of_what_pyproject_asks_for() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert compare_only()
    assert {*compare_only()} <= {Requirement(r).name for r in project["dependencies"]}
    assert {*compare_only()} == {*FEATURES["compare"].packages}


def test_the_light_wheel_has_all_files_and_brings_neither_torch_nor_opencv(wheel: Path, tmp_path: Path) -> None:
    """pip would write the headless OpenCV over a user's opencv-python, also for rapidocr."""
    light = build_wheel(tmp_path, "light")
    contents = []
    for file in wheel, light:
        with zipfile.ZipFile(file) as archive:
            contents.append({x.filename: x.CRC for x in archive.infolist() if x.filename.startswith("pdmd/")})
    assert light.name == wheel.name
    assert contents[0] == contents[1]
    assert "pdmd/docs/more/LICENSE" in contents[1]
    distribution = metadata.PathDistribution(zipfile.Path(light, f"pdmd-{__version__}.dist-info/"))
    assert [script.value for script in distribution.entry_points] == ["pdmd.__main__:main"]

    def required(extra: str) -> set[str]:
        requirements = map(Requirement, distribution.requires or [])
        return {r.name for r in requirements if not r.marker or r.marker.evaluate({"extra": extra})}

    assert required("") == {*compare_only()} - {"opencv-python-headless"}
    assert required("opencv") == {*compare_only()}
    assert {*FLOORS} - required("all") == {"opencv-python-headless", "rapidocr", "onnxruntime"}


HIDING = """
import json, sys
hidden, commands = map(json.loads, sys.argv[1:])
sys.modules |= dict.fromkeys(hidden)
from pdmd.__main__ import main
for words in commands:
    sys.argv = ["pdmd", *words]
    try:
        main()
    except SystemExit as end:
        assert not end.code, words
"""


def modules_not_installed_with(*packages: str) -> list[str]:
    """The modules that an environment with only these packages and their requirements would lack."""
    wanted, needed = list(packages), {"pdmd"}
    while wanted:
        if (name := canonicalize_name(wanted.pop())) not in needed:
            needed.add(name)
            asked = map(Requirement, metadata.requires(name) or [])
            wanted += [r.name for r in asked if not r.marker or r.marker.evaluate({"extra": ""})]
    modules = metadata.packages_distributions().items()
    return [module for module, names in modules if not needed & {*map(canonicalize_name, names)}]


def test_a_comparison_imports_only_what_compare_only_asks_for(tmp_path: Path) -> None:
    hidden = modules_not_installed_with(*compare_only())
    assert {"torch", "matplotlib"} <= {*hidden}
    hidden += ["scipy.stats", "scipy.optimize"]  # slow to import
    write_clips(tmp_path)
    bench = ["bench", "--media", "base", "--media", "student", "--out", "out"]
    commands = [["compare", "base", "student"], bench, ["report", "out/base", "out/student"], ["history", "out"]]
    said = run(sys.executable, "-c", HIDING, json.dumps(hidden), json.dumps(commands), cwd=tmp_path)
    assert "student against base: passed" in said
    assert (tmp_path / "out" / "base" / "report.html").is_file()
    assert (tmp_path / "history" / "history.html").is_file()


def test_the_quickstart_imports_only_what_its_session_installs(tmp_path: Path) -> None:
    """TensorBoard stays visible, since a run looks for it in the packages' metadata, which is not hidden."""
    hidden = modules_not_installed_with("torch", "safetensors", "tensorboard", *compare_only())
    assert {"diffusers", "peft"} <= {*hidden}
    train = ["train", "--teacher=pans", "--set=generator_steps=4", "--set=probe_every=0", "--out=run"]
    bench = ["bench", "--suite=motion", "--model=run", "--with-teacher", "--limit=4", "--seeds=1", "--report-only"]
    said = run(sys.executable, "-c", HIDING, json.dumps(hidden), json.dumps([train, bench]), cwd=tmp_path)
    assert "run against pans" in said


def test_the_citation_names_this_version() -> None:
    assert f"\nversion: {__version__}\n" in (ROOT / "CITATION.cff").read_text()


def test_constraints_pin_what_pyproject_asks_for() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    asked = [Requirement(r) for r in [*project["dependencies"], *project["optional-dependencies"]["dev"]]]
    lines = [re.sub(r"\s*#.*", "", line) for line in (ROOT / "constraints.txt").read_text().splitlines()]
    pins = dict(line.split("==") for line in lines if line)
    for requirement in asked:
        pin = pins[canonicalize_name(requirement.name)]
        assert requirement.specifier.contains(pin), f"{requirement} excludes the tested {pin}"
    assert "+" not in pins["torch"], "a local version would bind the set to one kind of machine"


def test_a_checkout_offers_each_module_under_one_name(tmp_path: Path) -> None:
    """Two names would give two modules with different classes."""
    code = (
        "import importlib, sys; sys.path.insert(0, sys.argv[1]); import pdmd, pdmd.benchmark.suites, pdmd.prompts\n"
        "for name in 'pdmd.pdmd', 'pdmd.tests', 'pdmd.noxfile', 'benchmark.suites':\n"
        "    try: importlib.import_module(name)\n"
        "    except ImportError: print('no', name)\n"
        "print(pdmd.benchmark.__file__)"
    )
    *refused, home = run(sys.executable, "-c", code, ROOT, cwd=tmp_path).splitlines()
    assert refused == ["no pdmd.pdmd", "no pdmd.tests", "no pdmd.noxfile", "no benchmark.suites"]
    assert Path(home) == ROOT / "benchmark/__init__.py"
