"""Copies the dashboard's libraries from their npm packages, at the versions pinned here.

To upgrade one, change its version and run `make ui-vendor`. It stops and prints the hash of the new
archive; check the release, put the hash here, and run it again.
"""

import hashlib
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path
from typing import NamedTuple

VENDOR = Path(__file__).resolve().parent.parent / "python/zlayer_native/api/ui/static/vendor"


class Package(NamedTuple):
    """A pinned npm package."""

    name: str
    version: str
    #: Of the archive.
    sha256: str
    #: Path in the package of each file, by its name here.
    files: dict[str, str]


PACKAGES = (
    Package(
        "preact",
        "11.3.0",
        "71d9220b2cab59f8c3a67dda7eca0329206a16b417cd50a1a06974a32bd09a71",
        {"preact.js": "dist/preact.mjs", "hooks.js": "hooks/dist/hooks.mjs"},
    ),
    Package(
        "htm",
        "3.1.1",
        "2425b9bee11409177bcabc7f32e319926fc6690c1701c0b257c88bdff2d5ba90",
        {"htm.js": "dist/htm.mjs"},
    ),
    Package(
        "uplot",
        "1.6.32",
        "4b8a8191e425658e3ea8c8c1314b0fc679c861ee3a1af2b20c7b16ba50b5133d",
        {"uplot.js": "dist/uPlot.iife.min.js", "uplot.css": "dist/uPlot.min.css"},
    ),
)


def main() -> None:
    """Replace the folder's files, once all packages have been fetched and checked."""
    files: dict[str, str] = {}
    for package in PACKAGES:
        files |= _files_of(package)
    VENDOR.mkdir(parents=True, exist_ok=True)
    for old in VENDOR.iterdir():
        old.unlink()
    for name, text in files.items():
        (VENDOR / name).write_text(text)


def _files_of(package: Package) -> dict[str, str]:
    pin, licence = f"{package.name}@{package.version}", f"{package.name}.LICENSE"
    with tempfile.TemporaryDirectory() as folder:
        command = ["npm", "pack", "--silent", "--ignore-scripts", pin]
        subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        (path,) = Path(folder).iterdir()
        found = hashlib.sha256(path.read_bytes()).hexdigest()
        if found != package.sha256:
            raise SystemExit(f"{pin} has the SHA-256 {found}, not the one pinned in {__file__}")
        with tarfile.open(path) as archive:
            files = {licence: _read(archive, "LICENSE")}
            for name, member in package.files.items():
                head = f"/* {pin}; see {licence}. Written by `make ui-vendor`; do not edit. */"
                files[name] = f"{head}\n{_for_browsers(name, _read(archive, member))}\n"
    return files


def _read(archive: tarfile.TarFile, member: str) -> str:
    file = archive.extractfile(f"package/{member}")
    if file is None:
        raise SystemExit(f"{member} is not a file in {archive.name}")
    return file.read().decode()


def _for_browsers(name: str, text: str) -> str:
    """Make a file loadable as it is: an import map would be an inline script."""
    text = re.sub(r"//# sourceMappingURL=\S+", "", text).strip()
    text = text.replace('from"preact"', 'from"./preact.js"')
    # uPlot's ES module is not minified.
    return f"{text}\nexport default uPlot;" if name == "uplot.js" else text


if __name__ == "__main__":
    main()
