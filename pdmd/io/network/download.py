"""Downloads one file from a URL, such as a metric's weights, with a timeout, retries and a progress bar.

The file is checked before it is kept, because a connection may break, and a web filter may send its own page instead.
Neither pooch nor torch.hub is used: pooch cannot check the short hashes in torchvision's file names, and keeps an
offline machine waiting. torch.hub has no timeout and no retry.
"""

import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Event, Thread

from pdmd.errors import UserError
from pdmd.io.checksums import sha256
from pdmd.io.console.progress import Update, add_bar, progress_bars
from pdmd.io.files import write_atomically
from pdmd.io.network.file_formats import FILTER_ADVICE, format_problem, is_web_page
from pdmd.io.network.proxies import connection_failure, hide_passwords
from pdmd.io.network.retries import with_retries

#: The seconds for which a server may stay silent. The whole download may take any time.
TIMEOUT = 30
#: The seconds within which a server has to answer `is_silent`.
PATIENCE = 5
MEGABYTE = 10**6
#: What torch's own downloader sends. torch's server has refused Python's default in the past.
USER_AGENT = "torch.hub"


class DownloadError(UserError):
    """The server did not deliver a file."""


def download_file(url: str, path: Path, sha256_prefix: str = "") -> None:
    """Download a file to `path`. Nothing appears at `path` unless the file is complete and its sha256 starts with
    `sha256_prefix`. Without a hash, the file must have the format that its suffix names.

    Raises DownloadError if the server does not deliver the file, and UserError if the file cannot be written.
    """
    write = partial(_write_checked, url, sha256_prefix)
    with_retries(partial(write_atomically, path, write))


def is_silent(url: str) -> bool:
    """Return whether a request for a URL gets neither an answer nor an error within PATIENCE seconds, as behind a
    firewall that drops all packets. A download would then wait for minutes."""
    from http.client import HTTPException  # these two are slow to import
    from urllib.request import Request, urlopen

    has_ended = Event()

    def ask() -> None:
        with suppress(OSError, HTTPException, ValueError):  # the download will explain such an error
            urlopen(Request(url, headers={"User-Agent": USER_AGENT}, method="HEAD"), timeout=TIMEOUT).close()
        has_ended.set()

    # urlopen's timeout would not cover looking up the host's name, and would start again for each of its addresses.
    Thread(target=ask, daemon=True).start()
    return not has_ended.wait(PATIENCE)


def _write_checked(url: str, sha256_prefix: str, part: Path) -> None:
    """Write the server's file to the temporary file `part`. Raises DownloadError if the file does not arrive, or if
    something else arrives."""
    with part.open("wb") as file, progress_bars() as bars:
        update = add_bar(bars, f"downloading {url.rpartition('/')[2]}, MB")
        for chunk in _chunks(url, update):
            file.write(chunk)
    if problem := _problem_of(part, sha256_prefix):
        raise DownloadError(f"{url} sent another file: {problem}; {FILTER_ADVICE}")


def _problem_of(part: Path, sha256_prefix: str) -> str:
    """Return why this is not the file that was asked for, or "" if nothing shows that."""
    if sha256_prefix and not is_web_page(part):
        checksum = sha256(part)
        return "" if checksum.startswith(sha256_prefix) else f"its sha256 starts {checksum[:8]}, not {sha256_prefix}"
    if problem := format_problem(part):
        return f"it is {problem}"
    return "it is a damaged archive" if zipfile.is_zipfile(part) and not _has_right_checksums(part) else ""


def _has_right_checksums(archive: Path) -> bool:
    try:
        with zipfile.ZipFile(archive) as members:
            return members.testzip() is None
    except zipfile.BadZipFile, zlib.error, EOFError:
        return False


def _chunks(url: str, update: Update) -> Iterator[bytes]:
    """Yield the file's content in chunks, and move the progress bar with `update`.

    Raises DownloadError for every error of the connection, so that the caller does not take it for an error of the
    disk.
    """
    from http.client import HTTPException  # these are slow to import
    from urllib.error import HTTPError
    from urllib.request import Request, urlopen

    try:
        with urlopen(Request(url, headers={"User-Agent": USER_AGENT}), timeout=TIMEOUT) as response:
            size = int(response.headers.get("Content-Length", 0))
            received = 0
            while chunk := response.read(MEGABYTE):
                yield chunk
                received += len(chunk)
                if size >= MEGABYTE:
                    update(received // MEGABYTE, size // MEGABYTE)
        if received < size:  # http.client does not report a connection that ends early
            raise ConnectionResetError(f"after {received} of {size} bytes")
    except HTTPError as error:
        raise DownloadError(f"cannot get {url}: {error}") from error
    except (OSError, HTTPException, ValueError) as error:
        hide_passwords(error)
        raise DownloadError(f"cannot get {url}: {connection_failure(error, url)}") from error
