"""A worker's preparation of replicas without a guard or a cluster, and the real tools beside it."""

import asyncio
import hashlib
import io
import itertools
import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.package_index import PASSWORD, indexes
from tests.unit.replicas.fake_session import replica
from zlayer_native.replicas.account import account_of
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.guarded.guard_spec import guard_spec
from zlayer_native.replicas.preparing.programs import Programs
from zlayer_native.replicas.progress import Progress
from zlayer_native.replicas.settings import CacheSettings

UV = str(Path(sys.executable).with_name("uv"))
_LIST = (
    "import importlib.metadata as m, json;"
    "print(json.dumps([[d.name, d.version, d.metadata.get('Summary')] for d in m.distributions()]))"
)


class Worker:
    """Installs the folder `app`. `log` has the output of the last installation."""

    def __init__(self, folder, index):
        self.folder, self.index, self.app = folder, index, folder / "app"
        self.cache = folder / "data/g/work/cache"
        self.secrets, self.log = {"index": PASSWORD}, ""
        self._fences, self._packed = itertools.count(1), b""
        parts = (folder / "data/g", folder / "data", CacheSettings(), self._fetch, self._secret)
        self._programs = Programs(*parts)
        self.app.mkdir()

    def write(self, files):
        """Write files below `app`, with the indexes' address in place of @URL and @HOST."""
        for name, text in files.items():
            (self.app / name).parent.mkdir(parents=True, exist_ok=True)
            if isinstance(text, str):
                text = self.filled(text).encode()
            (self.app / name).write_bytes(text)

    def filled(self, text):
        return text.replace("@URL", self.index.url).replace("@HOST", self.index.host)

    def prepare(self, requirements, *, exact=True, strict=True, **keys):
        """Return what the guard would run a replica with."""
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as archive:
            archive.add(self.app, ".")
        self._packed, self.log = packed.getvalue(), ""
        sha256 = hashlib.sha256(self._packed).hexdigest()
        keys["artifact"] = {"sha256": sha256, "size": len(self._packed), "name": "folder.tar"}
        one = replica(next(self._fences), exec=["true"], requirements=requirements, **keys)
        one["spec"] |= {"exact_requirements": True, "strict": strict} if exact else {}
        progress = Progress(asyncio.Event(), self._write_log)
        self.added = asyncio.run(
            self._programs.for_replica(one, account_of(keys.get("user")), progress)
        )
        self._spec = guard_spec(one, self.folder / "data/g", 1, additions=self.added)
        return self.added

    def failure(self, requirements, **keys):
        with pytest.raises(CannotStart) as raised:
            self.prepare(requirements, **keys)
        return raised.value.cause, str(raised.value)

    def run(self, *command):
        """Run a command as the last replica."""
        return _output(command, cwd=self._spec["workdir"], env=self._spec["env"])

    def packages(self):
        return {*map(tuple, json.loads(self.run("python", "-P", "-c", _LIST)))}

    def uv(self, *arguments, at="", **variables):
        own = {"UV_CACHE_DIR": self.folder / "uv", "UV_PROJECT_ENVIRONMENT": self.folder / "venv"}
        command = [UV, *arguments, f"--python={sys.executable}"]
        _output(command, cwd=self.app / at, env={**os.environ, **own, **variables})

    def packages_of_uv(self, at=""):
        self.uv("sync", "--locked", "--no-dev", at=at)
        found = _output([self.folder / "venv/bin/python", "-P", "-c", _LIST])
        return {*map(tuple, json.loads(found))}

    def packages_of_pip(self, *arguments):
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        dry = ["--no-cache-dir", "--dry-run", "--ignore-installed", "--report=-"]
        report = json.loads(_output([*pip, *dry, *arguments], cwd=self.app))
        found = (one["metadata"] for one in report["install"])
        return {(one["name"], one["version"], one.get("summary")) for one in found}

    async def _fetch(self, _sha256, _size, path):
        path.write_bytes(self._packed)

    async def _secret(self, _fence, _of_successor, name):
        return self.secrets[name]

    async def _write_log(self, _stream, text):
        self.log += text


def _output(command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture
def worker(tmp_path, monkeypatch):
    """A worker whose `pip.conf` names the index `main`."""
    for name in [*os.environ]:
        if name.upper().startswith(("PIP_", "UV_", "XDG_")) or name.upper().endswith("_PROXY"):
            monkeypatch.delenv(name)
    with indexes(tmp_path / "www") as index:
        for name, version in (("aa", "1"), ("aa", "2"), ("bb", "1"), ("cc", "1")):
            index.add("main", name, version)
        index.add("main", "web", "1", "aa")
        found = Worker(tmp_path, index)
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.setenv("UV_HTTP_RETRIES", "0")
        found.write({"../.config/pip/pip.conf": "[global]\nindex-url = @URL/main\n"})
        yield found
