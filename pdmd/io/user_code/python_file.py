"""Runs a Python file that the user has named as FILE.py:FUNCTION, such as their own model, trainer or metric.

`function_in` returns the named function, and `run_file` the file's whole module. The file runs much as a script would,
so it can import its neighbours. Several such files may run in one process, where they share sys.modules. If each has
its own neighbour net.py, the second file would silently get the first file's. module_clash.py refuses such a "clash",
using a `UserFile`, which records the modules that a file needs.

This executes arbitrary code. The name must therefore come from the user, and never from a model's files.
"""

import re
import sys
import traceback
import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, chdir, contextmanager, nullcontext
from functools import cache
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import Any

from pdmd.errors import UserError, explained, suggest
from pdmd.io.files import write_text
from pdmd.io.user_code.module_clash import UserFile, check_no_clash, user_file
from pdmd.io.user_code.python_imports import imports_of, package_root

#: A worker process, as of a DataLoader or a Pool, imports a function's module by its name. A file with this text has
#: that name, and runs the user's file in its place.
LOADER = """\
from pathlib import Path as _Path

__file__, __package__ = {file!a}, {package!a}
exec(compile(_Path(__file__).read_bytes(), __file__, "exec"))
"""


class _WeakModule(ModuleType):
    """A stand-in for a file's module in sys.modules. It forwards attributes to the module through a weak reference.

    The module needs an entry in sys.modules, because torch.compile looks there for the globals of a function. But the
    entry must not be the module itself, or the networks in its globals would stay in memory after pdmd is done with
    them. The stand-in also holds the file's UserFile, as `_pdmd_file`.
    """

    def __init__(self, module: ModuleType) -> None:
        super().__init__(module.__name__)
        super().__setattr__("_pdmd_module", weakref.ref(module))
        super().__setattr__("_pdmd_file", None)
        # A function keeps its globals alive, but not their module. With the module among its own globals, the weak
        # reference stays valid for as long as any of the file's functions exists.
        vars(module)["_pdmd_module"] = module

    @property
    def __dict__(self) -> dict[str, Any]:  # type: ignore[override]
        """The file's globals. torch.compile lets a function write to them only if it finds them here."""
        module = self._pdmd_module()
        return vars(module) if module else {}

    def __getattr__(self, name: str) -> Any:
        # cloudpickle sends functions to worker processes. If it can find a function in its module, it sends only the
        # name, which a worker on another machine cannot import. So the functions are hidden, and it sends their code.
        if _is_called_by_cloudpickle():
            raise AttributeError(name)
        return getattr(self._pdmd_module(), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._pdmd_module(), name, value)


def _is_called_by_cloudpickle() -> bool:
    """Return whether cloudpickle is the caller of `_WeakModule.__getattr__`.

    It is recognised by name on the stack. joblib, Ray and others have their own copies of cloudpickle, which may not be
    imported before the user's function runs.
    """
    # Look at the caller of `__getattr__` and at its caller, since cloudpickle may go through a helper in pickle.
    callers = islice(traceback.walk_stack(sys._getframe(2)), 2)
    return any("cloudpickle" in frame.f_globals.get("__name__", "") for frame, _ in callers)


def _module_name(file: Path) -> str:
    """Return a module name for a file, such as "pdmd_model_teacher". It is a name that no module has had, because
    torch.compile remembers each module by its name."""
    name = stem = "pdmd_model_" + re.sub(r"\W", "_", file.stem)
    count = 1
    while name in sys.modules:
        count += 1
        name = f"{stem}_{count}"
    return name


@cache
def _folder_of_loaders() -> TemporaryDirectory[str]:
    """Return the folder for the LOADER files, which lasts as long as this process. Workers inherit it with sys.path."""
    return TemporaryDirectory(prefix="pdmd-modules-")


def run_file(file: Path, called: Sequence[str] = ()) -> ModuleType:
    """Run a Python file, and return its module. `called` names the functions that pdmd will take from it, if known.

    Raises UserError if the file fails, or if it and an earlier file import different modules of the same name.
    """
    if not file.is_file():
        raise UserError(f"there is no file {file}")
    path, earlier = file.resolve(), _earlier_files()

    # 1. Make an empty module, and put the file's folders on sys.path. Let worker processes import the module too.
    module = ModuleType(_module_name(file))
    module.__file__ = str(path)
    loaders = _folder_of_loaders().name
    if loaders not in sys.path:
        sys.path.append(loaders)
    sys_path_before, own_folders = list(sys.path), [path.parent]
    if str(path.parent) not in sys.path:  # as for a script, so that it can import its neighbours
        sys.path.insert(0, str(path.parent))
    # A file with relative imports (whose level is above 0) becomes a part of the package around it, if there is one.
    if any(level for _, level in imports_of(path)) and package_root(path) != path.parent:
        own_folders.append(_join_package(module, path))
    loader = LOADER.format(file=str(path), package=module.__package__)
    write_text(Path(loaders, f"{module.__name__}.py"), loader)

    # 2. Run the file.
    sys.modules[module.__name__] = module  # dataclasses look for it there
    try:
        _execute(file, module)
    finally:
        # 3. Check for a clash with the earlier files. This is done even if the file failed, since a clash may be the
        # reason. Then remember this file for the checks of later files.
        stand_in = sys.modules[module.__name__] = _WeakModule(module)
        added = _added_since(sys_path_before)
        described = user_file(path, [*added, *own_folders], added, earlier, called)
        check_no_clash(described, earlier)
        ModuleType.__setattr__(stand_in, "_pdmd_file", described)
    return module


@contextmanager
def checking_imports(file: Path | None) -> Iterator[None]:
    """Wrap a call of a file's function, which may add folders to `sys.path` in order to import from them.

    `run_file` cannot check those imports, since the folders are only added during the call. So they are checked after
    this block. Raises UserError if the file meant to import a module from such a folder, but another module of the same
    name had been imported already.
    """
    sys_path_before = list(sys.path)
    yield
    if (added := _added_since(sys_path_before)) and file and file.is_file():
        check_no_clash(user_file(file.resolve(), added, added, _earlier_files()), [])


def _added_since(sys_path_before: list[str]) -> list[Path]:
    """Return the folders that have been put on `sys.path` since it had these entries."""
    return [Path(entry).resolve() for entry in sys.path if entry not in sys_path_before]


def keeping_directory(file: Path) -> AbstractContextManager[None]:
    """Return a context to run a file in, which undoes the file's change of the working directory.

    Relative paths on the command line would otherwise lose their meaning. The change is kept if the file was named by
    an absolute path, because such a file may rely on its change.
    """
    return nullcontext() if file.is_absolute() else chdir(Path.cwd())  # `chdir` changes back when its block ends


def directory_of_calls(file: Path, chosen: Path) -> Path | None:
    """Return the working directory in which a file's functions must be called, or None for the current directory.

    A file may call `os.chdir` while it runs, and `chosen` is the directory that it changed to. `keeping_directory` has
    undone that change, but the file's functions may rely on it. So they are called in `chosen`, provided that the path
    `file` also leads to the file from there. For example, after a change to engine/, `../engine/model.py` still does,
    but `engine/model.py` does not.
    """
    return chosen if chosen != Path.cwd() and (chosen / file).is_file() else None


def _earlier_files() -> list[UserFile]:
    """Return the user's files that have run in this process. Their stand-ins in sys.modules remember them."""
    stand_ins = [module for module in list(sys.modules.values()) if type(module) is _WeakModule]
    return [stand_in._pdmd_file for stand_in in stand_ins if stand_in._pdmd_file]


def _join_package(module: ModuleType, file: Path) -> Path:
    """Make a file's module a part of the package around it, for its relative imports. Returns the package's root."""
    root = package_root(file)
    module.__package__ = ".".join(file.parent.relative_to(root).parts)
    if str(root) not in sys.path:
        sys.path.append(str(root))
    return root


def _execute(file: Path, module: ModuleType) -> None:
    """Run a file's code in a module. Raises UserError if the code fails or exits, with advice for a failed import."""
    has_relative_imports = any(level for _, level in imports_of(file.resolve()))
    try:
        with explained(f"cannot run {file}"):
            exec(compile(file.read_bytes(), str(file), "exec", dont_inherit=True), vars(module))
    except UserError as error:
        if isinstance(error.__cause__, SystemExit):
            advice = "put its main program under if __name__ == '__main__'"
            raise UserError(f"{file} exits when it is run; {advice}") from error
        if isinstance(error.__cause__, ImportError) and has_relative_imports and not module.__package__:
            raise UserError(f"{error}; for relative imports, put an __init__.py into each of its folders") from error
        if isinstance(error.__cause__, ModuleNotFoundError):
            raise UserError(f"{error}; install it, or add the folder that holds it to PYTHONPATH") from error
        raise


def function_in(file: Path, name: str, kind: str = "function") -> Callable[..., Any]:
    """Run a Python file, and return its function or class of this `name`. `kind` is what an error message calls it.
    Raises UserError if the file fails, or has nothing callable of that name."""
    module = run_file(file, [name])
    functions = [key for key, value in vars(module).items() if callable(value) and not key.startswith("_")]
    if not callable(getattr(module, name, None)):
        raise UserError(f"{file} has no {kind} {name!r}; {suggest(name, functions)}")
    function: Callable[..., Any] = getattr(module, name)
    return function
