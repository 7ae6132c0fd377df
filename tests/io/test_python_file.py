"""Code in a user's FILE.py works as in an imported module, but does not outlive its model."""

import gc
import pickle
import subprocess
import sys
import weakref
from pathlib import Path

import cloudpickle
import pytest

from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.user_code.python_file import checking_imports, function_in
from pdmd.io.user_code.python_imports import sha256_with_imports
from pdmd.sample import load_model

SOURCE = """
import torch
FACTOR, calls = {factor}, 0

class Scale(torch.nn.Module):
    def forward(self, x):
        global calls
        calls += 1
        return FACTOR * torch.relu(x)

net = torch.compile(torch.nn.Sequential(Scale()), backend="eager", fullgraph=True)

def run(factor=None):
    global FACTOR
    FACTOR = factor or FACTOR
    return float(net(torch.ones(1))), calls
"""


@pytest.mark.integration
def test_a_layer_compiles_with_the_globals_of_its_own_version_of_the_file(tmp_path):
    file, functions = tmp_path / "my-model v1.0.py", []
    for factor in 2, 3:
        file.write_text(SOURCE.format(factor=factor))
        functions.append(function_in(file, "run"))
    gc.collect()
    first, second = functions
    assert [first(), second(), first(5)] == [(2, 1), (3, 1), (5, 2)]


def test_the_networks_of_a_file_are_freed_with_its_function(tmp_path):
    (tmp_path / "model.py").write_text("import torch\nnet = torch.nn.Identity()\ndef make(): return net")
    net = weakref.ref(function_in(tmp_path / "model.py", "make")())
    gc.collect()
    assert net() is None


def test_cloudpickle_sends_the_code_and_pickle_the_name(tmp_path) -> None:
    (tmp_path / "my.py").write_text("class Tile:\n    size = 3\n\ndef make():\n    return 2 * Tile.size\n")
    make = function_in(tmp_path / "my.py", "make")
    assert pickle.loads(pickle.dumps(make)) is make  # as a forked process needs it
    worker = [sys.executable, "-c", "import pickle, sys; print(pickle.load(sys.stdin.buffer)())"]
    assert subprocess.run(worker, input=cloudpickle.dumps(make), capture_output=True).stdout.strip() == b"6"


def test_the_checksum_covers_the_users_modules_that_a_file_imports(tmp_path, monkeypatch):
    """Also lazy, indirect and relative imports, but no library, and no file that is never imported."""
    counted = {
        "mine.py": "import a_library, a_sibling, pdmd, os, __main__\ndef make():\n    from an_engine.gpu import run",
        "an_engine/__init__.py": "",
        "an_engine/gpu/run.py": "from .. import cache\nimport in_src, no_such_module",
        "an_engine/cache.py": "from .gpu.run import *\nfrom .broken import x",
        "an_engine/broken.py": "def (",
        "src/in_src.py": "",
    }
    ignored = ["an_engine/unused.py", "pdmd/__init__.py", ".venv/site-packages/a_library.py", "../a_sibling.py"]
    folder = tmp_path / "project"
    for name, code in (counted | dict.fromkeys(ignored, "")).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(code)
    for entry in tmp_path, folder, folder / "src", folder / ".venv/site-packages":
        monkeypatch.syspath_prepend(entry)
    for name in *counted, *ignored:
        before = sha256_with_imports(folder / "mine.py")
        (folder / name).write_text(counted.get(name, "") + "\n# edited")
        assert (sha256_with_imports(folder / "mine.py") != before) == (name in counted), name
    assert sha256_with_imports(folder / "src/in_src.py") == sha256(folder / "src/in_src.py")


def repository(folder, run: str, speed: object, name: str):
    """A fork of one repository. The forks differ deep inside their package, whose name is unique to the test."""
    (folder / name).mkdir(parents=True)
    (folder / name / "__init__.py").write_text("from .core import SPEED")
    (folder / name / "core.py").write_text(f"SPEED = {speed}")
    (folder / "run.py").write_text(run.format(name=name))
    return folder / "run.py"


IMPORTS = {
    "at_the_top": "import {name}\ndef make(): return {name}.SPEED",
    "in_the_call": "def make():\n    from {name}.core import SPEED\n    return SPEED",
    "by_sys_path": "import sys\nsys.path.append(__file__[:-7])\nfrom {name} import SPEED\ndef make(): return SPEED",
}


@pytest.mark.parametrize("how", IMPORTS)
def test_two_files_with_different_modules_of_one_name_are_refused(how, tmp_path, monkeypatch):
    """Both would run one of the two engines, and a frozen student would pass."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    name = f"engine_{how}"
    assert function_in(repository(tmp_path / "base", IMPORTS[how], 3, name), "make")
    assert function_in(repository(tmp_path / "copy", IMPORTS[how], 3, name), "make")
    with pytest.raises(UserError, match=f"two modules are called {name}: .* with its own --out") as refusal:
        function_in(repository(tmp_path / "fast", IMPORTS[how], 0, name), "make")
    assert f"fast/{name}" in str(refusal.value)
    assert f"base/{name}" in str(refusal.value) or f"copy/{name}" in str(refusal.value)


def test_an_installed_package_clashes_with_its_fork(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path, str(tmp_path / "site-packages")])
    installed = repository(tmp_path / "site-packages", IMPORTS["at_the_top"], 3, "installed_engine")
    (tmp_path / "base").mkdir()
    assert function_in(installed.rename(tmp_path / "base" / "run.py"), "make")() == 3
    with pytest.raises(UserError, match="two modules are called installed_engine"):
        function_in(repository(tmp_path / "fast", IMPORTS["at_the_top"], 0, "installed_engine"), "make")


def test_a_module_that_only_one_file_has_is_no_clash(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    first = function_in(repository(tmp_path / "base", IMPORTS["at_the_top"], 3, "lone_engine"), "make")
    second = function_in(repository(tmp_path / "fast", "def make(): return 0", 0, "lone_engine"), "make")
    assert (first(), second()) == (3, 0)


def test_equal_packages_clash_if_they_may_read_their_own_checkout(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    base, fast = (repository(tmp_path / name, IMPORTS["at_the_top"], "len(__file__)", "placed") for name in "ab")
    function_in(base, "make")
    with pytest.raises(UserError, match="two modules are called placed"):
        function_in(fast, "make")


def test_a_folder_that_a_call_puts_on_the_path_is_checked_too(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    for name, speed in ("base", 3), ("fast", 0):
        repository(tmp_path / name, "", speed, "late_engine")
    file = tmp_path / "models.py"
    file.write_text("import sys\ndef make(folder):\n    sys.path.insert(0, folder)\n    import late_engine")
    make = function_in(file, "make")
    with checking_imports(file):
        make(str(tmp_path / "base"))
    with pytest.raises(UserError, match="two modules are called late_engine"), checking_imports(file):
        make(str(tmp_path / "fast"))


def test_an_import_in_a_function_that_never_runs_is_no_clash(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    function_in(repository(tmp_path / "base", IMPORTS["at_the_top"], 3, "idle_engine"), "make")
    source = "def main():\n    import {name}\ndef score(): return 1\ndef indirect(): main()"
    scorer = repository(tmp_path / "scorer", source, 0, "idle_engine")
    assert function_in(scorer, "score")() == 1
    with pytest.raises(UserError, match="two modules are called idle_engine"):
        function_in(scorer, "indirect")


NETWORKS = {
    "function": ("def fit():\n    import {name}\nclass Head: pass", False),
    "method": ("class Head:\n    def fit(self):\n        import {name}", False),
    "unused_module": ("class Head:\n    def fit(self):\n        import {name}_training", False),
    "main_block": ("class Head: pass\nif __name__ == '__main__':\n    import {name}", False),
    "type_checking": ("TYPE_CHECKING = False\nif TYPE_CHECKING:\n    import {name}\nclass Head: pass", False),
    "called_method": ("class Head:\n    def predict(self):\n        import {name}", True),
    "used_module": ("class Head:\n    def predict(self):\n        import {name}_training", True),
    "indirect": ("def fit():\n    import {name}\nclass Head:\n    def predict(self): fit()", True),
    "constructor": ("class Head:\n    def __init__(self):\n        import {name}", True),
    "subclass": ("class Head(dict):\n    def forward(self):\n        import {name}", True),
    "decorated": ("class Head:\n    @property\n    def size(self):\n        import {name}", True),
}


@pytest.mark.parametrize("scorer_first", [False, True])
@pytest.mark.parametrize("case", NETWORKS)
def test_a_clash_in_an_imported_module_is_refused_only_if_it_is_reached(
    case, scorer_first, tmp_path, monkeypatch, capsys, request
):
    """A scorer's repository also holds its training code, which pdmd never calls."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    name, (network, is_reached) = f"config_{case}_{scorer_first}", NETWORKS[case]
    model = repository(tmp_path / "model", IMPORTS["at_the_top"], 3, name)
    source = "from {name}_network import Head\ndef make(): return Head().predict()"
    scorer = repository(tmp_path / "scorer", source, 0, name)
    scorer.with_name(f"{name}_network.py").write_text(network.format(name=name))
    scorer.with_name(f"{name}_training.py").write_text(f"import {name}")
    request.addfinalizer(scorer.unlink)  # its clash would meet every later file of this process
    first, second = (scorer, model) if scorer_first else (model, scorer)
    function_in(first, "make")
    if is_reached:
        with pytest.raises(UserError, match=f"scorer/{name}"):
            function_in(second, "make")
    else:
        function_in(second, "make")
        assert f"scorer/{name}" in capsys.readouterr().err


@pytest.mark.parametrize(("engine", "level"), [("../engine", 7), ("engine", 3)])
def test_only_a_model_beside_the_job_runs_in_the_directory_that_it_has_chosen(tmp_path, monkeypatch, engine, level):
    """The first worked with 0.11.0, and the second with 0.12.0."""
    (tmp_path / "job").mkdir()
    monkeypatch.chdir(tmp_path / "job")
    Path(engine).mkdir()
    Path(engine, "level.txt").write_text("7")
    Path("level.txt").write_text("3")
    make = "def make(prompt, seed): return numpy.full((8, 8, 3), numpy.loadtxt('level.txt'), 'uint8')"
    Path(engine, "model.py").write_text(f"import os, numpy\nos.chdir('{engine}')\n{make}")
    assert (load_model(f"{engine}/model.py:make").generate(["a cat"], [0]) == level).all()
    assert Path.cwd() == tmp_path / "job"
