"""Runs VBench's own class for dynamic degree, which says whether a clip moves.

It is used with `--dynamic-degree vbench`, and to check the benchmark's implementation (metrics/dynamic_degree.py).

VBench 0.1.5 does everything itself: it decodes the file with OpenCV, chooses the frames, runs its copy of RAFT and
decides. Two things to know:

- It never upscales frames. With a short side of 121 to 127 pixels its scores differ from ours. At 120 or less all of
  them are NaN. VBench then calls the clip static, or dynamic if it has only two frames. Here NaN is an error.
- Its threshold is 6 min(H, W) / 256 at any frame rate. Some revisions of its public repository multiply it by
  max(1, 8 / fps); the released package does not, and neither do we.

VBench requires numpy < 2 and transformers 4.33, which conflicts with pdmd, so it is installed without them.
"""

import io
import math
import tempfile
import warnings
from importlib.metadata import version
from pathlib import Path
from typing import Any

# Must come before decord, which VBench imports: decord's zlib of 2005 breaks the PNG reader of an OpenCV that is loaded
# after it.
import cv2  # noqa: F401
import torch

from pdmd.errors import UserError
from pdmd.io.libraries.requirements import INSTALL_VBENCH

from ..metrics.dynamic_degree import Dynamic
from .estimators import NETWORK_LOCK, Network
from .raft import from_raft_names, load_weights


class VBench(Network):
    """Wraps vbench.dynamic_degree.DynamicDegree. The weights may be in RAFT's own format or in torchvision's.

    Raises UserError if the package is missing or the weights are not RAFT-large.
    """

    def __init__(self, weights: Path, device: str = "cpu") -> None:
        try:
            from easydict import EasyDict
            from vbench.dynamic_degree import RAFT, DynamicDegree
        except ImportError as error:
            raise UserError(f"VBench cannot be imported ({error}); install it with: {INSTALL_VBENCH}") from error

        class Recording(DynamicDegree):
            """Keeps the scores; DynamicDegree returns only the verdict."""

            def check_move(self, score_list: list[float]) -> bool:
                self.scores = score_list
                return super().check_move(score_list)

        file, self.training = load_weights(weights)
        self.path, self.digest, self.device = file.path, file.sha256, device
        options = {"small": False, "mixed_precision": False, "alternate_corr": False}
        with torch.device("meta"):  # a network without weights, only to learn the names of its tensors
            raft_names = list(RAFT(EasyDict(options)).state_dict())
        # VBench loads a file with RAFT's own names, but the tensors have torchvision's names here.
        buffer = io.BytesIO()
        torch.save({name: file.tensors[_torchvision_name(name)] for name in raft_names}, buffer)
        buffer.seek(0)
        with torch.random.fork_rng(devices=[]):  # it draws random weights before it reads the file
            self.reference = Recording(EasyDict(options, model=buffer), torch.device(device))

    def label(self, height: int = 0, width: int = 0) -> str:
        """Name the estimator and its weights. "C_T_V1" is torchvision's name for the weights that VBench uses."""
        name = "C_T_V1" if self.training == "C_T_V1" else f"weights {self.digest[:8]}"
        return f"VBench {version('vbench')} DynamicDegree, RAFT-large {name}"

    def provenance(self) -> dict[str, Any]:
        name = "vbench.dynamic_degree.DynamicDegree"
        return self.record(name, package=version("vbench"), training=self.training)

    def dynamic(self, path: Path) -> Dynamic:
        """Return VBench's verdict on a video file, or on all frames in a folder.

        Raises ValueError if VBench cannot read a frame or a score is NaN.
        """
        with NETWORK_LOCK, warnings.catch_warnings(), tempfile.TemporaryDirectory() as folder:
            warnings.simplefilter("ignore")  # deprecated calls of PyTorch
            if path.is_file() and path.suffix != ".mp4":
                # VBench goes by the suffix, but OpenCV decodes any format, so a link with the right suffix is enough.
                link = Path(folder, "video.mp4")
                link.symlink_to(path.resolve())
                path = link
            try:
                dynamic = self.reference.infer(str(path))
            except AssertionError:
                raise ValueError(f"VBench reads no frame of {path}") from None
        scores, limits = self.reference.scores, self.reference.params
        if any(math.isnan(score) for score in scores):
            raise ValueError("VBench's dynamic degree is nan, as for every side of 120 pixels or less")
        return Dynamic(
            dynamic, tuple(scores), threshold=limits["thres"], kept_frames=len(scores) + 1, needed=limits["count_num"]
        )


def _torchvision_name(raft_name: str) -> str:
    """Return torchvision's name for one of RAFT's tensors. RAFT's `norm3` is the same layer as its `downsample.1`."""
    (name,) = from_raft_names({raft_name.replace(".norm3.", ".downsample.1."): torch.empty(0)})
    return name
