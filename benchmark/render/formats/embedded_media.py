"""Prepares samples for an HTML page: an image, or a clip with a strip of its frames and their motion as colour.

A page calls `page_media` once, to decide whether its samples are embedded as data URLs or linked. It then calls
`PageMedia.show` for each sample, and hands the resulting `Shown` to its template.

A clip's "pictures" are its first frame, the strip of frames, and a second strip that shows their motion. That motion is
optical flow from DIS, OpenCV's fast estimator. The pictures are cached on disk, so a later page with the same file does
not decode or render it again.
"""

from __future__ import annotations

import contextlib
import json
import os
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import cv2
import numpy as np

from pdmd.domains import domain_of
from pdmd.errors import UserError
from pdmd.io.checksums import digest, json_sha256
from pdmd.io.files import cache_folder, parse_json, read_cached, write_cached
from pdmd.media import (
    CODEC,
    Clip,
    Codec,
    Size,
    frame_files,
    opened_video,
    path_inside,
    read_through,
    read_video,
    write_video,
)

from ...features.dis import VERSIONS, Dis, dis_version
from ...features.estimators import FlowEstimator
from ...results.schema import Result
from ...samples import preview as previews
from ...samples.preview import SMALL, STRIP, ClipPreview, preview_of, shrunk
from .markup import data_uri, relative_url

GAP = 2  # pixels between the frames of a strip
WHEEL = 64  # pixels of the colour wheel's side
ZOOM = 3  # the factor by which a page at most enlarges a clip that is up to SMALL pixels high
FULL_COLOUR = 1 / 32  # the flow per frame that gets full colour, as a share of the frame's short side
EMBED_LIMIT = 20_000_000  # bytes of all media on a page; above this, the page gets links or small copies
COPY_SIDE = 240  # pixels: largest short side of a small copy
COPY_CODEC = Codec(crf=28)
JPEG_QUALITY = 85
DEFAULT_FPS = 8  # for a clip that states no frame rate

#: The media types of the image formats that browsers show, by the first bytes of a file.
IMAGE_TYPES = {b"\x89PNG": "image/png", b"\xff\xd8\xff": "image/jpeg", b"RIFF": "image/webp"}


@dataclass(frozen=True)
class Shown:
    """What a page shows of one sample. The fields from `picture` to `link` are URLs, which are empty if there is none.

    picture  the image, or the first frame of a clip
    clip     the playable video
    strip    some frames of the clip, side by side
    flow     the motion in those frames, as colour
    link     the sample's file, if the page does not embed it
    read     the text that OCR has found in an image
    problem  the reason, if there is nothing to show
    """

    seed: str
    width: int = 0
    height: int = 0
    picture: str = ""
    clip: str = ""
    strip: str = ""
    flow: str = ""
    link: str = ""
    read: str = ""
    problem: str = ""

    @property
    def small(self) -> bool:
        return 0 < self.height <= SMALL

    @property
    def zoom(self) -> int:
        return ZOOM if self.small else 1


@dataclass(frozen=True)
class PageMedia:
    """How a page gets its media. By default, the samples' files are embedded in the page.

    If the files are too large for that, one of the two fields is set:

    folder  the page is saved in this folder, and links to the files instead
    small   True if downscaled copies are embedded in place of the files
    """

    folder: Path | None = None
    small: bool = False

    def show(self, home: Path, row: Mapping[str, str], estimator: FlowEstimator | None = None) -> Shown:
        """Return what a page shows of a sample, or the problem if its file cannot be read.

        `row` is the sample's row of items.csv, the table of all samples in a result. `home` is the folder of the
        sample's file. The `estimator` computes the flow for a clip's pictures.
        """
        estimator = estimator or Dis()
        try:
            path = path_inside(home, row["file"])
            link = relative_url(path, self.folder) if self.folder else ""
            pictures = cached_pictures(path, estimator)
            if pictures is None:  # an image, which is never cached, or a clip whose pictures are not rendered yet
                preview = preview_of(path)
                is_image = preview.length == 1
                if is_image:
                    return self._image(path, preview, row, link)
                pictures = render_media(preview, estimator)
                with contextlib.suppress(UserError, OSError):  # the page does not need the cache
                    write_cached(_cache_file(path, estimator), json.dumps(asdict(pictures)))
            return replace(pictures, seed=row["seed"], clip=self._clip_url(path), link=link)
        except (UserError, ValueError, cv2.error) as error:
            return Shown(row["seed"], problem=str(error).replace(f"{home}{os.sep}", ""))

    def _image(self, path: Path, preview: ClipPreview, row: Mapping[str, str], link: str) -> Shown:
        """Return what a page shows of an image: the whole file, or a thumbnail if the media are too large for that."""
        exceeds_embed_limit = self.folder is not None or self.small
        picture = picture_uri(preview.first) if exceeds_embed_limit else image_uri(path)
        return Shown(row["seed"], preview.width, preview.height, picture, link=link, read=row.get("read", ""))

    def _clip_url(self, path: Path) -> str:
        """Return a URL from which a browser can play a clip.

        A page with links gets the link, or "" if browsers cannot play the file's format. Any other page gets a data
        URL, for which the clip is re-encoded if its format is unplayable or if it has to be small.
        """
        mime = playable(path)
        if self.folder:
            return relative_url(path, self.folder) if mime else ""
        if mime and not self.small:
            return data_uri(path.read_bytes(), mime)
        with tempfile.TemporaryDirectory() as folder:
            copy = Path(folder) / "clip.mp4"
            encode(path, copy, self.small)
            return data_uri(copy.read_bytes(), "video/mp4")


def estimator_for_pictures(result: Result) -> FlowEstimator:
    """Return the estimator for the pictures of a result's clips: the version of DIS that measured the result.

    RAFT, the other estimator of flow, is too slow for pages. So a result that RAFT measured gets the version of DIS
    that suits its domain, which is "open" for real models, or else the name of a built-in synthetic data set.
    """
    name = result.provenance.get("flow", {}).get("name")
    domain = result.generation.get("model", {}).get("domain", "open")
    return dis_version(name if name in VERSIONS else domain_of(domain).flow)


def page_media(folder: Path | None, samples: Iterable[tuple[Path, str]]) -> PageMedia:
    """Decide how a page in `folder` includes its `samples`. Each sample is a folder and the name of a file in it.

    The samples are embedded if they have up to EMBED_LIMIT bytes in all, and linked otherwise. A page without a
    `folder` is meant to be sent to others, so it gets small copies instead of links.
    """
    size = 0
    for home, file in set(samples):
        with contextlib.suppress(UserError, OSError):
            path = path_inside(home, file)
            size += sum(part.stat().st_size for part in frame_files(path) or [path])
    if size <= EMBED_LIMIT:
        return PageMedia()
    return PageMedia(folder, small=folder is None)


def encode(path: Path, copy: Path, small: bool = False, size: Size | None = None) -> None:
    """Re-encode a clip for browsers, at `size` if given. A `small` copy is downscaled and compressed harder."""

    def frames(clip: Clip) -> Iterator[np.ndarray]:
        for frame in clip:
            frame = shrunk(frame, COPY_SIDE) if small else frame
            height, width = (side // 2 * 2 for side in frame.shape[:2])  # H.264 needs even sides
            yield frame[:height, :width]

    codec = COPY_CODEC if small else CODEC
    read_through(path, lambda clip: write_video(copy, frames(clip), clip.fps or DEFAULT_FPS, codec), size=size)


def playable(path: Path) -> str:
    """Return the media type of a video if browsers can play it as it is, and "" otherwise."""
    if path.is_dir():
        return ""
    with opened_video(path) as (container, stream):
        codec = stream.codec_context
        container_format = container.format.name
    if container_format.startswith("mov,mp4") and codec.name in ("h264", "libx264") and codec.pix_fmt == "yuv420p":
        return "video/mp4"
    if "webm" in container_format and codec.name.removeprefix("lib") in ("vp8", "vp9", "av1"):
        return "video/webm"
    return ""


def image_uri(path: Path) -> str:
    """Return an image file as a data URL. A format that browsers do not show is converted to PNG."""
    content = path.read_bytes()
    for start, mime in IMAGE_TYPES.items():
        if content.startswith(start):
            return data_uri(content, mime)
    (image,) = read_video(path).frames
    return data_uri(cv2.imencode(".png", image[..., ::-1])[1].tobytes(), "image/png")


def render_media(preview: ClipPreview, estimator: FlowEstimator) -> Shown:
    """Render the pictures of a clip: its first frame, a strip of frames, and a strip with the flow from each of these
    frames to the next. The caller fills in the seed, the video and the link."""
    # Each of `preview.steps` is a pair of consecutive frames, for which the estimator yields one field of flow.
    colours = [flow_colour(next(estimator.pairs(step)).flow) for step in preview.steps]
    strip = picture_uri(side_by_side(list(preview.strip)))
    flow = picture_uri(side_by_side(colours))
    return Shown("", preview.width, preview.height, picture_uri(preview.first), strip=strip, flow=flow)


def _cache_file(path: Path, estimator: FlowEstimator) -> Path:
    """Return the cache file of a clip's pictures. Its name depends on the clip's bytes, the estimator and the code that
    renders the pictures. Raises OSError if the clip cannot be read."""
    basis = [digest(path), digest(Path(__file__)), digest(Path(previews.__file__)), estimator.provenance()]
    key = json_sha256(basis)
    return cache_folder("pictures") / key[:2] / f"{key}.json"


def cached_pictures(path: Path, estimator: FlowEstimator) -> Shown | None:
    """Return the pictures that an earlier page has rendered of a clip, or None if they are missing or damaged. An image
    is never cached, so it always gets None."""
    try:
        return Shown(**parse_json(read_cached(_cache_file(path, estimator))))
    except (OSError, ValueError, TypeError):
        return None


def flow_colour(flow: np.ndarray) -> np.ndarray:
    """Turn optical flow (H, W, 2), in pixels a frame, into an RGB image, uint8 (H, W, 3).

    The hue is the direction: right is red, down green-yellow, left cyan, up violet. The saturation is the length: white
    for no motion, and full at FULL_COLOUR of the short side.
    """
    right, down = cv2.split(flow.astype(np.float32, copy=False))
    length, degrees = cv2.cartToPolar(right, down, angleInDegrees=True)
    hue = (degrees / 2).astype(np.uint8)  # OpenCV's hue runs to 180
    saturation = cv2.convertScaleAbs(length, alpha=255 / (FULL_COLOUR * min(flow.shape[:2])))
    return cv2.cvtColor(cv2.merge([hue, saturation, np.full_like(hue, 255)]), cv2.COLOR_HSV2RGB)


def wheel() -> str:
    """Return the legend of `flow_colour` as a data URL. It is a disc in which each point has the colour of a motion
    from the centre to that point."""
    y, x = np.mgrid[-1 : 1 : WHEEL * 1j, -1 : 1 : WHEEL * 1j]
    in_disc = np.hypot(x, y) <= 1
    flow = np.stack([x, y], axis=-1).astype(np.float32) * in_disc[..., None]
    return picture_uri(flow_colour(flow * FULL_COLOUR * WHEEL))


def side_by_side(images: list[np.ndarray]) -> np.ndarray:
    """Join up to STRIP images (H, W, 3) into one row with white gaps. The row is always STRIP images wide."""
    height, width = images[0].shape[:2]
    row = np.full((height, STRIP * (width + GAP) - GAP, 3), 255, np.uint8)
    for i, image in enumerate(images):
        left = i * (width + GAP)
        row[:, left : left + width] = image
    return row


def picture_uri(image: np.ndarray) -> str:
    """Return an RGB image, uint8 (H, W, 3), as a data URL: a PNG if it is tiny, and a JPEG otherwise. WebP would be
    smaller, but is much slower to encode."""
    pixels = cv2.cvtColor(image, cv2.COLOR_RGB2BGR)
    if len(image) < SMALL:
        return data_uri(cv2.imencode(".png", pixels)[1].tobytes(), "image/png")
    return data_uri(cv2.imencode(".jpg", pixels, [cv2.IMWRITE_JPEG_QUALITY, JPEG_QUALITY])[1].tobytes(), "image/jpeg")
