"""Wraps the user's own function `make(prompt, seed)` as a model that pdmd can sample and benchmark.

This serves whatever pdmd cannot load itself, such as caching, quantisation, and engines other than diffusers.
`load_function` takes the function from a file, as in `--model mine.py:make`, and `of_function` takes it as an object.
Both return a `FunctionModel`, whose `generate` returns pixels as any other model's does.
"""

import hashlib
from collections.abc import Callable, Sequence
from contextlib import chdir, nullcontext
from pathlib import Path
from typing import Any

import numpy as np
import torch

from pdmd.errors import UserError, explained
from pdmd.guards.trainer_checks import signature_of
from pdmd.io.arguments import as_request
from pdmd.io.checksums import sha256
from pdmd.io.console.once import log_once_per_command
from pdmd.io.user_code.python_file import checking_imports, directory_of_calls, function_in, keeping_directory
from pdmd.io.user_code.python_imports import sha256_with_imports
from pdmd.media.pixels import as_pixels
from pdmd.sample.stopwatch import WHOLE_SAMPLE, Stopwatch
from pdmd.teachers import Compute, References
from pdmd.teachers.interface import CONFIGURATION, Images
from pdmd.teachers.sources.model_source import FUNCTION
from pdmd.teachers.sources.sampling import SamplingSettings
from pdmd.teachers.spec import ModelSpec

#: The frame rate of clips if the function states none.
DEFAULT_FPS = 16


class FunctionModel:
    """A model that calls `make(prompt, seed)` for each sample.

    If the function has a parameter `image`, it gets the prompt's image. If it has a parameter `frames`, it gets the
    length of the clip whenever a certain length is wanted. The function may also have two attributes: `fps` is the
    frame rate of its clips, and `domain` is the kind of prompts that it understands.
    """

    #: 0 says that the length of the clips is not known before they are made.
    frames = 0
    one_at_a_time = True
    network_calls = None
    sampling = "your own function"
    stopwatch: Stopwatch | None = None
    directory: Path | None = None  # where its calls run, if its file has changed the working directory

    def __init__(
        self,
        make: Callable[..., Any],
        name: str,
        settings: SamplingSettings,
        compute: Compute,
        file: Path | None = None,
    ) -> None:
        """Wrap `make`. `compute` says where the function runs, and `file` is its source file, if it has one.

        Raises UserError unless the function takes a prompt and a seed, or if its `fps` is not a frame rate.
        """
        self.settings = settings
        self.make = make
        self.name = name
        self.compute = compute
        self.file = file
        self.device = torch.device(compute.device)
        self.parameters = _parameter_names(make, name)
        self.first_frames = "image" in self.parameters  # whether each prompt needs an input image
        self.domain = settings.domain
        self.states_fps = hasattr(make, "fps")
        self.fps = settings.fps
        if not isinstance(self.fps, int | float) or not 0 < self.fps <= 1000:
            raise UserError(f"{name}: its fps is {self.fps!r}; give the frames of a second, such as 16")
        self.code_sha256 = sha256(file) if file else None
        self.sha256_with_imports = sha256_with_imports(file) if file else None
        #: The checksum of the sample that `warm_up` made, and its number of frames.
        self.first_sample: str | None = None
        self.first_length = 0

    @property
    def identity(self) -> dict[str, Any]:
        """Return what identifies the function in results, and decides whether its samples can be reused.

        The code does not show which weights it loads, so the checksum of the first sample is recorded too. If the
        file imports other modules of the user's, a checksum that covers them is added under the key CONFIGURATION.
        """
        identity = {"kind": FUNCTION, "sha256": self.code_sha256, "first_sample": self.first_sample}
        imports_user_modules = self.sha256_with_imports != self.code_sha256
        if imports_user_modules:
            identity[CONFIGURATION] = self.sha256_with_imports
        if self.file:
            identity["path"] = str(self.file)
        return identity | self.compute.stated

    def warm_up(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> None:
        """Make the first sample without timing it, and note its checksum and length. Later calls do nothing."""
        if self.first_sample is None:
            pixels = self._sample(prompts[0], seeds[0], frames, images[0] if images else None)
            self.first_sample = hashlib.sha256(pixels.tobytes()).hexdigest()
            self.first_length = len(pixels)

    def generate(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> np.ndarray:
        """Return one sample for each prompt and seed, as uint8 (n, frames, H, W, 3).

        Raises UserError if the function fails, or returns anything other than an image or a clip.
        """
        return np.array(self.generate_without_copy(prompts, seeds, frames, images))

    def generate_without_copy(
        self, prompts: Sequence[str], seeds: Sequence[int], frames: int | None = None, images: Images = None
    ) -> np.ndarray:
        """Do the same as `generate`, but spare the copy. A single sample may then be the function's own array, which
        its next call may overwrite."""
        prompts, seeds, frames, images = as_request(prompts, seeds, frames, images, only_text=False)
        samples = []
        for i, (prompt, seed) in enumerate(zip(prompts, seeds, strict=True)):
            with self.stopwatch.timing(WHOLE_SAMPLE, 1) if self.stopwatch else nullcontext():
                samples.append(self._sample(prompt, seed, frames, images[i] if images else None))
        if len({sample.shape for sample in samples}) > 1:
            raise UserError(f"{self.name} returned samples of different sizes; make them one at a time")
        return samples[0][None] if len(samples) == 1 else np.stack(samples)

    def _sample(self, prompt: str, seed: int, frames: int | None, image: References | None) -> np.ndarray:
        """Call the function once, and return its sample as uint8 (frames, H, W, 3)."""
        arguments: dict[str, Any] = {"image": image} if self.first_frames else {}
        if frames and "frames" in self.parameters:
            arguments["frames"] = frames
        in_directory = chdir(self.directory) if self.directory else nullcontext()
        with explained(f"{self.name}, with seed {seed}"), checking_imports(self.file), in_directory:
            pixels = as_pixels(self.make(prompt, seed, **arguments))
        if frames and len(pixels) != frames:
            raise UserError(
                f"{self.name} returned {len(pixels)} frame(s) instead of {frames}; give it a parameter `frames` and "
                "follow that, or measure the diversity of its clips with --clips"
            )
        if len(pixels) > 1 and not self.states_fps:
            log_once_per_command(
                f"{self.name} states no frame rate, so its clips get {self.fps} a second; set one as make.fps = 24"
            )
            self.states_fps = True  # so that it is said only once
        return pixels


def of_function(make: Callable[..., Any], compute: Compute) -> FunctionModel:
    """Return the model of a function that the caller passes in as an object."""
    name = getattr(make, "__name__", type(make).__name__).strip("<>")
    code = getattr(make, "__code__", None)
    file = Path(code.co_filename) if code and Path(code.co_filename).is_file() else None
    return FunctionModel(make, name, _settings_of(make, SamplingSettings()), compute, file)


def load_function(spec: ModelSpec) -> FunctionModel:
    """Run the file of a source such as mine.py:make, and return the model of its function.

    Raises UserError if the file fails, or has no such function.
    """
    file, function = spec.source.folder, spec.source.spec
    with keeping_directory(file):
        make = function_in(file, function)
        directory = Path.cwd()  # the file may have changed it
    model = FunctionModel(make, f"{file.stem}-{function}", _settings_of(make, spec.sampling), spec.compute, file)
    model.directory = directory_of_calls(file, directory)
    return model


def _settings_of(make: Callable[..., Any], requested: SamplingSettings) -> SamplingSettings:
    """Return the settings of a function, which can state only its domain and its frame rate."""
    domain, fps = str(getattr(make, "domain", "open")), getattr(make, "fps", DEFAULT_FPS)
    return requested.completed(
        sampler=FUNCTION, domain=domain, fps=fps, frames=0, height=0, width=0, steps=0, guidance=1
    )


def _parameter_names(make: Callable[..., Any], name: str) -> set[str]:
    """Return the names of the function's parameters. Raises UserError if pdmd could not call the function."""
    signature = signature_of(make)
    optional = {key: None for key in ("frames", "image") if key in signature.parameters}
    try:
        signature.bind("a prompt", 0, **optional)  # calls nothing, but raises TypeError if such a call would not fit
    except TypeError as error:
        raise UserError(f"{name} must take a prompt and a seed, but takes {signature}") from error
    return set(signature.parameters)
