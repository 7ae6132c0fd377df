"""Keeps the samples that each release stored. Most files are the same in several releases, and are kept only once.

files.zip has every file under its sha256. A release's "archive", VERSION.sha256, lists its files as `sha256sum` does.
"""

from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

from pdmd.io.checksums import sha256
from pdmd.version import version_numbers

FILES = Path(__file__).with_name("files.zip")
#: The archives of all releases, the oldest first.
ARCHIVES = sorted(FILES.parent.glob("*.sha256"), key=lambda path: version_numbers(path.stem))


def pack(folder: Path, archive: Path) -> None:
    """Write the archive of all files in a folder, and add the new files to FILES."""
    lines = []
    with ZipFile(FILES, "a", ZIP_DEFLATED) as files:
        for file in sorted(folder.rglob("*")):
            if not file.is_file():
                continue
            checksum = sha256(file)
            if checksum not in files.namelist():
                files.write(file, checksum)
            lines.append(f"{checksum}  {file.relative_to(folder).as_posix()}\n")
    archive.write_text("".join(lines), encoding="utf-8")


def unpack(archive: Path, folder: Path) -> None:
    with ZipFile(FILES) as files:
        for line in archive.read_text(encoding="utf-8").splitlines():
            checksum, name = line.split("  ", maxsplit=1)
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(files.read(checksum))
