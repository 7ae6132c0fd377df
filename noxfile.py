"""The project's commands, each with its own environment under .nox/ and all its set-up.

pip install nox
nox -s quickstart       the paper's result on a toy: train SGTS and Phased DMD, measure their motion, gate both
nox -s demo             a longer run: distil a tiny Wan pipeline with Phased DMD, measure it, write the reports
nox -s tests            the quick tests; `nox -s tests -- -k flow` passes on to pytest
nox -s integration      those of several seconds: short trainings, benchmarks, the wheel, what releases stored
nox -s acceptance       the manual's commands in a terminal
nox -s thorough         `integration` and `acceptance` in one run, as .ci/run has them
nox -s long             those of ten seconds to a minute or two
nox -s faults           those of kills, damaged files and simulated GPUs, with the matrix of GPU settings
nox -s slow             the minutes-long ones; `nox -s slow -- -m "slow and not hours"` leaves out whole trainings
nox -s weights          download the makers' weights for the paper's four metrics, and test the metrics with them
nox -s comfyui -- DIR   run each model's exported workflow in the checkout of ComfyUI in DIR
nox -s lowest           tests with the lowest versions that pyproject.toml allows; `-- --quick` is .ci/run's part
nox -s newest           the same tests with the newest versions that there are
nox -s lint             ruff, mypy, layers of imports, workflows
nox -s docs             the documentation as a website, in site/
nox -s site             the same with the live page, site/live/; the first time it trains students for 20 minutes
nox -s torture          the tests of faults and hostile files at full size: an hour
nox -s audit            known vulnerabilities of the tested set of versions, by pip-audit
nox -s gpu              does the trainer run on this machine's GPU, and how fast? Minutes; writes reports/gpu/
nox -s regression       train the default students, run the suites; fails if one is worse than its baseline or teacher

The first run of a session installs the versions in constraints.txt, which takes some minutes; later runs take seconds.
Without a GPU, set PIP_EXTRA_INDEX_URL as docs/install.md says: the package index's torch brings gigabytes of CUDA.
"""

import os
import platform
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import nox
from nox.command import CommandFailed

nox.needs_version = ">=2025.2"
nox.options.sessions = ["tests"]
nox.options.reuse_venv = "yes"
os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")  # for every session, also where pdmd is not imported first
os.environ.setdefault("WANDB_X_DISABLE_STATS", "true")  # W&B's system monitor would ask a cloud's metadata address

#: No test downloads weights; one that tries is a defect and fails at once instead of hanging.
ENV = {"HF_HUB_OFFLINE": "1"}
#: Some containers forbid Python to cache bytecode. Every process would then compile torch again.
KEEP_BYTECODE = {"PYTHONDONTWRITEBYTECODE": ""}
#: The options that spread tests over the cores. A process takes up to 4.5 GB. It gets whole files, so that their
#: fixtures are built once, in alphabetical order, which puts the slow acceptance tests first. xdist's `auto`
#: would count physical cores, and GitHub's runner for a private repository has only one.
ALL_CORES = ["--numprocesses", "logical", "--maxprocesses", "4", "--dist", "loadfile", "--no-loadscope-reorder"]
#: The marks of tests that neither `tests` nor `integration` runs.
OTHER_SESSIONS = "long or slow or fault or acceptance"
INTEGRATION, ACCEPTANCE = f"integration and not ({OTHER_SESSIONS})", "acceptance"

#: The systems and processors that decord has wheels for. It has no source distribution.
DECORD_PLATFORMS = {("Linux", "x86_64"), ("Windows", "AMD64")}

#: The published models that are small enough to test with, and their files.
PUBLISHED = {
    "facebook/dinov2-small": ["model.safetensors", "config.json", "preprocessor_config.json"],
    "google/ddpm-cifar10-32": [
        *("diffusion_pytorch_model.safetensors", "config.json", "model_index.json", "scheduler_config.json"),
    ],
}
#: torchvision's trained VGG-16, for the test of LPIPS. It has 553 MB, so only `thorough` downloads it.
PUBLISHED_VGG = {"timm/vgg16.tv_in1k": ["model.safetensors"]}
#: Downloads files one by one. `hf download` would ask for a listing, which not every mirror has.
DOWNLOAD = """
import sys
from pdmd.io.network import hub
try:
    for file in sys.argv[2:]:
        hub.download_file(sys.argv[1], file)
except hub.HubError as error:
    sys.exit(str(error))
"""

#: What `nox -s torture` runs.
TORTURE = [
    "tests/train/test_corrupted_checkpoints.py",
    "tests/train/test_nan_and_divergence.py",
    "tests/train/test_long_runs.py",
    "tests/io/test_hostile_files.py",
    "tests/teachers/test_hostile_models.py",
    "tests/benchmark/commands/test_kill.py",
    "tests/benchmark/commands/test_output_folders.py",
    "tests/benchmark/render/test_browser.py",
]
#: What other versions of libraries are tried with: model families, LoRA, offloading, the simulated GPU, media, metrics.
VERSIONS = [f"tests/teachers/test_{name}.py" for name in ("families", "ddpm", "lora", "fine_tune", "hub", "compute")]
VERSIONS += ["tests/teachers/stock", "tests/libraries", "tests/train/test_jobs_and_devices.py"]
VERSIONS += ["tests/export", "tests/distributed", "tests/media", "tests/memory/test_simulated_gpu.py"]
VERSIONS += [f"tests/benchmark/features/test_{name}.py" for name in ("dino", "lpips", "musiq")]
VERSIONS += [
    f"tests/benchmark/metrics/test_{name}.py"
    for name in ("optical_flow", "dynamic_degree", "dinov3_similarity", "lpips", "factor_diversity", "prompt_match")
]
VERSIONS += ["tests/benchmark/metrics/test_references.py", "tests/train/test_trackers.py"]
#: What `nox -s lowest -- --quick` runs, without the tests of other sessions.
QUICK_VERSIONS = ["tests/libraries", "tests/media", "tests/method", "tests/benchmark/same_seed/test_same_seed.py"]
QUICK_VERSIONS += ["tests/io/test_downloads.py"]  # the hub's lowest version has another HTTP client
QUICK_VERSIONS += [f"tests/teachers/test_{name}.py" for name in ("families", "lora")]
#: What ComfyUI needs besides pdmd's libraries, without its window and its templates.
COMFYUI_NEEDS = ["aiohttp", "alembic", "blake3", "comfy-aimdo", "comfy-kitchen", "einops", "kornia", "torchsde"]
COMFYUI_NEEDS += ["pydantic-settings", "sentencepiece", "simpleeval", "sqlalchemy"]


def install(session: nox.Session, extra: str = "[dev]") -> None:
    """The package, editable, with an extra, in the tested set of versions.

    Editable, because pytest and mypy then see the files in the checkout; benchmark/ and prompts/ still
    import as pdmd.benchmark and pdmd.prompts, as they do from the wheel (tests/released/test_package.py). pip compiles
    no bytecode: that would take longer than the installation, and most modules are never imported.
    """
    session.env.update(KEEP_BYTECODE)
    session.log("installing the tested versions: minutes the first time, seconds later")
    session.install("--no-compile", "-c", "constraints.txt", "-e", f".{extra}")


def tested_versions() -> dict[str, str]:
    return dict(re.findall(r"^([\w-]+)==(\S+)", Path("constraints.txt").read_text(), re.MULTILINE))


def own_torch() -> tuple[Path, str] | None:
    """The folder and the version of a torch that sees a GPU, in the environment that nox runs in."""
    code = "import torch; print(torch.cuda.is_available() or ''); print(torch.__path__[0]); print(torch.__version__)"
    lines = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True).stdout.splitlines()[-3:]
    return (Path(lines[1]).parent, lines[2]) if lines and lines[0] else None


def install_around(session: nox.Session, folder: Path, torch: str) -> None:
    """The package in the tested versions, but with the torch in `folder`, which fits this machine's driver."""
    session.log(f"using torch {torch} in {folder}")
    code = "import sysconfig; print(sysconfig.get_path('purelib'))"
    packages = Path(str(session.run("python", "-c", code, silent=True)).strip())
    (packages / "own_torch.pth").write_text(f"{folder}\n")
    pins = tested_versions()
    asked = tomllib.loads(Path("pyproject.toml").read_text())["project"]["dependencies"]
    names = {re.split("[<>=~!]", requirement)[0] for requirement in asked} - {"torch", "torchvision"}
    session.install(f"torch=={torch}", "torchvision", *(f"{name}=={pins[name]}" for name in sorted(names)))
    session.install("--no-deps", "-e", ".")


def run_program(session: nox.Session, name: str) -> None:
    """Run a program of tests/sessions, with the arguments after `--`."""
    session.run("python", "-m", f"tests.sessions.{name}", *session.posargs)


def fetch_weights(session: nox.Session, models: dict[str, list[str]] = PUBLISHED) -> None:
    """Download published models. If that fails, their tests are skipped; but in CI the session fails."""
    for name, files in models.items():
        try:
            session.run("python", "-c", DOWNLOAD, name, *files, log=False)
        except CommandFailed:
            if os.environ.get("CI"):
                session.error(f"cannot download {name}, and CI must not skip its tests")
            session.warn(f"cannot download {name}, so its tests are skipped")


def has_decord() -> bool:
    """Whether pip can install decord, with which VBench reads clips."""
    return (platform.system(), platform.machine()) in DECORD_PLATFORMS


def install_vbench(session: nox.Session) -> None:
    """VBench, the reference for the dynamic degree, without its own requirements: they conflict with pdmd's."""
    if not has_decord():
        session.warn("VBench needs decord, which has no build for this machine, so its tests are skipped")
        return
    group = tomllib.loads(Path(__file__).with_name("pyproject.toml").read_text())["dependency-groups"]["vbench"]
    session.install("--no-deps", "-c", "constraints.txt", *group)


def run_tests(session: nox.Session, which: str, models: dict[str, list[str]] = PUBLISHED) -> None:
    """Download the published `models`, and run the tests with these marks on every core, each with one thread."""
    install(session)
    install_vbench(session)
    # The reference for SSIM. Its requirement imageio would change how diffusers writes videos.
    session.install("--no-deps", "-c", "constraints.txt", "scikit-image", "lazy-loader")
    fetch_weights(session, models)
    session.run("pytest", "-m", which, *ALL_CORES, *session.posargs, env=ENV | {"OMP_NUM_THREADS": "1"})


@nox.session
def tests(session: nox.Session) -> None:
    """The quick tests: those that no other session is named for."""
    run_tests(session, f"not integration and not ({OTHER_SESSIONS})")


@nox.session
def integration(session: nox.Session) -> None:
    """The tests that take several seconds: short trainings, benchmarks, the wheel, and what releases stored."""
    run_tests(session, INTEGRATION)


@nox.session
def acceptance(session: nox.Session) -> None:
    """The manual's commands in a terminal."""
    run_tests(session, ACCEPTANCE)


@nox.session
def thorough(session: nox.Session) -> None:
    """The tests of `integration` and `acceptance` in one run, in which they share their imports and the wheel.

    Only this session downloads the published VGG-16, without which the test of LPIPS with these weights is skipped.
    """
    run_tests(session, f"({INTEGRATION}) or {ACCEPTANCE}", PUBLISHED | PUBLISHED_VGG)


@nox.session
def long(session: nox.Session) -> None:
    """The tests marked long: whole runs, exports and several processes."""
    run_tests(session, "long and not slow and not fault")


@nox.session
def faults(session: nox.Session) -> None:
    """The tests of kills, small disks, damaged and hostile files, long histories of CI jobs, and of training on
    simulated GPUs."""
    run_tests(session, "fault and not slow")


@nox.session
def slow(session: nox.Session) -> None:
    """The tests marked slow: minutes each."""
    install(session)
    fetch_weights(session)
    session.run("pytest", "-m", "slow", *session.posargs, env=ENV)


@nox.session
def weights(session: nox.Session) -> None:
    """Download the makers' own weights of RAFT, AlexNet and DINOv3 (1.5 GB), and run the tests with trained weights.

    The session fails if a network cannot be fetched, but it tests the others first.
    """
    install(session)
    install_vbench(session)
    folder = Path(session.create_tmp()).resolve() / "weights"
    session.run("python", "-m", "tests.support.trained_weights", str(folder), success_codes=[0, 1])
    env = ENV | {"PDMD_TEST_WEIGHTS": str(folder), "PDMD_NO_SKIPS": "1"}
    which = ["-m", "trained_weights"] if has_decord() else ["-m", "trained_weights", "-k", "not vbench"]
    session.run("pytest", "-rs", *which, *session.posargs, env=env)


@nox.session
def comfyui(session: nox.Session) -> None:
    """Run each model's exported workflow in ComfyUI, on a CPU, and renew the stored list of its names for layers.

    The first argument is a checkout of ComfyUI. Further arguments go to pytest.
    """
    checkout = Path(session.invoked_from, *session.posargs[:1])
    if not (checkout / "comfyui_version.py").is_file():
        session.error(f"{checkout} is not a checkout of ComfyUI; name one: nox -s comfyui -- DIR")
    install(session)
    session.install("-c", str(checkout / "requirements.txt"), "-c", "constraints.txt", *COMFYUI_NEEDS)
    env = ENV | {"PDMD_COMFYUI": str(checkout)}
    session.run("pytest", "--capture=no", "tests/comfyui/check_workflows.py", *session.posargs[1:], env=env)


def try_versions(session: nox.Session, versions: list[str], tests: list[str]) -> None:
    """Run tests, given as arguments of pytest, with these versions of libraries, and else the newest."""
    session.env.update(KEEP_BYTECODE)
    extra = tomllib.loads(Path("pyproject.toml").read_text())["project"]["optional-dependencies"]["dev"]
    tools = [tool for tool in extra if not tool.startswith("import-linter")]  # it excludes the lowest rich
    session.install("--no-compile", "--upgrade", "--upgrade-strategy=eager", *versions, "-e", ".", *tools)
    session.run("pytest", *ALL_CORES, "-m", "not slow", *tests, env=ENV | {"OMP_NUM_THREADS": "1"})


@nox.session
def lowest(session: nox.Session) -> None:
    """The tests of model families, LoRA, media and metrics, with the lowest versions that pyproject.toml allows.

    `-- --quick` runs a few minutes of them, and keeps the tested torch, which spares a download of gigabytes.
    """
    versions = {"click": "8.1.8"}  # later ones break the lowest typer, unknown to pip
    versions |= {"wandb": "0.22", "mlflow-skinny": "2.22"}  # optional, so only the dev extra has their floors
    for requirement in tomllib.loads(Path("pyproject.toml").read_text())["project"]["dependencies"]:
        name, floor = re.split("[,;]", requirement)[0].split(">=")
        versions[name] = floor
    tests = [argument for argument in session.posargs if argument != "--quick"]
    if "--quick" in session.posargs:
        versions |= {name: tested_versions()[name] for name in ("torch", "torchvision")}
        tests += ["-m", f"not ({OTHER_SESSIONS})", *QUICK_VERSIONS]
    try_versions(session, [f"{name}=={version}" for name, version in versions.items()], tests or VERSIONS)


@nox.session
def newest(session: nox.Session) -> None:
    """The same tests with the newest versions, as `pip install` brings them without constraints.txt."""
    try_versions(session, [], session.posargs or VERSIONS)


@nox.session
def torture(session: nox.Session) -> None:
    """Kills, full disks, changed bytes, numbers that are not finite, hostile files and long runs, at full size.

    On Linux as root (a disk is mounted), with Chromium. A test that is skipped fails the session,
    which says what it wants. The variables PDMD_KILLS, PDMD_EXAMPLES, PDMD_STEPS and PDMD_CLIPS choose other sizes.
    The fuzzer is guided only by Python code, not by the decoders.
    """
    install(session)
    session.install("-c", "constraints.txt", "atheris")
    size = {"PDMD_KILLS": "200", "PDMD_EXAMPLES": "10000", "PDMD_STEPS": "10000", "PDMD_CLIPS": "2000"}
    size = {name: os.environ.get(name, full) for name, full in size.items()}
    env = ENV | size | {"PDMD_NO_SKIPS": "1"}
    failed = []
    for command in (
        ["pytest", "-rs", *(session.posargs or TORTURE)],
        ["python", "-m", "tests.scripts.fuzz", size["PDMD_EXAMPLES"]],
    ):
        try:
            session.run(*command, env=env)
        except CommandFailed:
            failed.append(command[1])
    if failed:
        session.error(f"failed: {', '.join(failed)}")


@nox.session
def audit(session: nox.Session) -> None:
    """Check the tested versions for known vulnerabilities with pip-audit. It fails if the package index has no such
    records, as behind most mirrors."""
    session.install("pip-audit")
    options = "--requirement", "constraints.txt", "--no-deps", "--disable-pip", "--strict"
    session.run("pip-audit", *options, *session.posargs)


@nox.session
def lint(session: nox.Session) -> None:
    """Ruff (rules and format), mypy, the layers of imports, and the workflows; all report before the session fails."""
    install(session)
    failed = []
    github = [
        ["check-jsonschema", "--builtin-schema", f"vendor.github-{kind}", *map(str, Path(".github").glob(files))]
        for kind, files in (("workflows", "workflows/*.yml"), ("actions", "actions/*/action.yml"))
    ]
    for command in ["ruff", "check"], ["ruff", "format", "--check"], ["mypy"], ["lint-imports"], *github:
        try:
            session.run(*command)
        except CommandFailed:
            failed.append(" ".join(command))
    if failed:
        session.error(f"failed: {', '.join(failed)}")


@nox.session
def docs(session: nox.Session) -> None:
    """Build the website of the documentation in site/; `nox -s docs -- serve` shows it while you write."""
    install(session, "")  # the reference of the commands comes from their help
    session.install("-c", "constraints.txt", "mkdocs", "mkdocstrings-python", "ruff")  # ruff breaks long signatures
    session.run("mkdocs", *(session.posargs or ["build"]), env={"NO_MKDOCS_2_WARNING": "1"})


@nox.session
def site(session: nox.Session) -> None:
    """The website of the documentation with the live page, site/live/. It needs npm, for onnxruntime-web.

    The first time it trains a student with each of three methods, which takes 20 minutes. Then
    `python -m http.server --bind 127.0.0.1 --directory site` shows it.
    """
    install(session)
    session.install("-c", "constraints.txt", "mkdocs", "mkdocstrings-python", "ruff")  # ruff breaks long signatures
    run_program(session, "live_page")
    session.run("mkdocs", "build", env={"NO_MKDOCS_2_WARNING": "1", "LIVE_PAGE": "1"})
    session.run("python", "docs/live/build.py", "runs/site", "site/live", env=ENV)


@nox.session
def quickstart(session: nox.Session) -> None:
    """The paper's result in minutes: on the toy `pans`, Phased DMD keeps more motion than SGTS, which fails its gate.

    Each model makes up to four clips for each prompt. `-- --seeds 1` is faster, but leaves Phased DMD undecided.
    `-- --fetch` measures with RAFT, and one clip for each prompt. `--set KEY=VALUE` goes to both trainings, and other
    arguments go to `pdmd bench`. A second run reuses the students and their clips.
    """
    wants_raft = any(argument.startswith(("--fetch", "--weights")) for argument in session.posargs)
    packages = ["torch", "safetensors", *(["torchvision"] if wants_raft else [])]
    session.env.update(KEEP_BYTECODE)
    session.log("installing torch and the light install of pdmd")
    session.install("--no-compile", "-c", "constraints.txt", *packages, "-r", "compare-only.txt")
    session.install("--no-deps", "-e", ".")
    run_program(session, "quickstart")


@nox.session
def demo(session: nox.Session) -> None:
    """Distil the built-in teacher with a short recipe of Phased DMD, and judge the student's motion as CI would.

    After `--`, `--all-methods` also trains DMD and DMD with SGTS, and `--diversity` also runs the diversity suite.
    `--set KEY=VALUE` goes to `pdmd train`, as in the sessions `site` and `regression`. Other arguments go to
    `pdmd bench`: `--fetch` gets the paper's metrics.
    """
    session.log("minutes on a slow core: 2 to install, 4 for a short recipe, 8 to measure")
    install(session, "")
    run_program(session, "demo")


@nox.session
def gpu(session: nox.Session) -> None:
    """Run the trainer on this machine's GPU for up to 9 minutes; the report goes to reports/gpu.

    If nox runs in an environment whose torch sees a GPU, that torch is used. Otherwise torch is installed.
    """
    if found := own_torch():
        install_around(session, *found)
    else:
        if os.environ.get("PIP_EXTRA_INDEX_URL", "").rstrip("/").endswith("/cpu"):
            del os.environ["PIP_EXTRA_INDEX_URL"]  # its torch sees no GPU
        install(session)
    session.run("python", "-m", "tests.gpu_test", *session.posargs)


@nox.session
def regression(session: nox.Session) -> None:
    """Train the default phased students, and fail unless each passes against its baseline, and each control fails.

    Everything lands under bench/regression/: Markdown, HTML, JUnit and JSON for each comparison. Those in paper/ are
    with the teacher, by the paper's four metrics; if their weights cannot be fetched, the session warns, and in CI it
    fails. `-- --pans` only judges the student of `pans` and its two controls, as .ci/run does. `--set KEY=VALUE` then
    goes to that student's training, and otherwise to those of `sprites`.

    It begins anew, since what another state of the code has left there would be judged in place of this one;
    `-- --resume` continues.
    """
    install(session)
    run_program(session, "regression")
