"""Package indexes on loopback, and a small build backend that they offer."""

import base64
import contextlib
import functools
import hashlib
import http.server
from collections.abc import Iterator
from pathlib import Path

from tests.packages import serving, wheel

PASSWORD = "example-word"
#: Builds the project in `src`. Without [project], it takes the dependencies from `needs.cfg`.
BACKEND = """
import pathlib, tomllib, zipfile

def _files():
    declared = tomllib.loads(pathlib.Path("pyproject.toml").read_text())
    project = declared.get("project") or {"name": "app", "dynamic": ["dependencies"]}
    name, needs = project["name"], project.get("dependencies", [])
    if "dependencies" in project.get("dynamic", ()):
        needs = pathlib.Path("needs.cfg").read_text().split()
    info = f"{name}-1.dist-info"
    pathlib.Path("built-here").touch()
    return name, info, {
        f"{info}/METADATA": f"Metadata-Version: 2.1\\nName: {name}\\nVersion: 1\\n"
        + "".join(f"Requires-Dist: {one}\\n" for one in needs),
        f"{info}/WHEEL": "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n",
        f"{info}/entry_points.txt": f"[console_scripts]\\n{name} = {name}:main\\n",
        f"{info}/RECORD": "",
    }

def _build(folder, more):
    if pathlib.Path("fails").exists():
        raise SystemExit(pathlib.Path("fails").read_text())
    name, _, files = _files()
    with zipfile.ZipFile(f"{folder}/{name}-1-py3-none-any.whl", "w") as archive:
        for path, text in {**files, **more(name)}.items():
            archive.writestr(path, text)
    return f"{name}-1-py3-none-any.whl"

def build_wheel(folder, config_settings=None, metadata_directory=None):
    return _build(folder, lambda name: {f"{name}.py": pathlib.Path(f"src/{name}.py").read_text()})

def build_editable(folder, config_settings=None, metadata_directory=None):
    return _build(folder, lambda name: {f"{name}.pth": str(pathlib.Path("src").resolve())})
"""


class Indexes(http.server.ThreadingHTTPServer):
    """Serves each folder of `root` as an index. Those named `private…` need `PASSWORD`.

    `/STATUS/…` answers with that status, and `/cut/…` with half a page.
    """

    def __init__(self, root: Path) -> None:
        super().__init__(("127.0.0.1", 0), functools.partial(_Handler, directory=str(root)))
        self.root, self.host = root, f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.host}"
        self.asked: list[str] = []

    def add(self, index: str, name: str, version: str, *needs: str, **parts: object) -> None:
        """Offer a wheel whose summary is the index's name, unless `headers` says otherwise."""
        folder = self.root / index / name
        wheel(folder, name, version, needs, **{"headers": f"Summary: {index}\n", **parts})
        links = (
            f'<a href="{one.name}#sha256={hashlib.sha256(one.read_bytes()).hexdigest()}">w</a>'
            for one in folder.glob("*.whl")
        )
        (folder / "index.html").write_text(f"<!DOCTYPE html>{''.join(links)}")


class _Handler(http.server.SimpleHTTPRequestHandler):
    def send_head(self):
        self.server.asked.append(self.path)
        first = self.path.split("/")[1]
        login = base64.b64encode(f"ci:{PASSWORD}".encode()).decode()
        if first.isdigit():
            return self.send_error(int(first))
        if first.startswith("private") and self.headers["Authorization"] != f"Basic {login}":
            return self.send_error(401)
        if first != "cut":
            return super().send_head()
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.send_header("Content-Length", "999")
        return self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def indexes(root: Path) -> Iterator[Indexes]:
    """Serve indexes; `main` has the backend `tiny`."""
    with Indexes(root) as server:
        server.add("main", "tiny", "1", more={"tiny.py": BACKEND})
        with serving(server):
            yield server


def project(*needs: str, name: str = "app", more: str = "", at: str = "") -> dict[str, str]:
    """Return the files of a project for `tiny`, whose command prints its name."""
    return {
        f"{at}pyproject.toml": '[build-system]\nrequires = ["tiny"]\nbuild-backend = "tiny"\n'
        f'[project]\nname = "{name}"\nversion = "1"\nrequires-python = ">=3.11"\n'
        f"dependencies = {[*needs]}\n{more}\n",
        f"{at}src/{name}.py": f"def main(): print({name!r})\n",
    }
