"""A registry on loopback, and images that are made of this machine's Debian packages."""

import contextlib
import gzip
import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import tarfile
import time
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

ARCH = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
LOGIN = "ada:open-sesame"
_HTPASSWD = "ada:$2a$04$aaaaaaaaaaaaaaaaaaaaaemmOPvbtCdknsEoQJkOAZfqyNkWH3fVy\n"
_OCI = "application/vnd.oci.image"
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
#: Of the files and folders with these names; all others have 0755.
_MODES = {"sticky": 0o1777, "private": 0o700}

#: By path: a file's content, a file or folder of this machine, or a link's target.
Files = Mapping[str, bytes | Path | str]


def libraries_of(*binaries: Path) -> dict[str, Path | str]:
    """Returns the libraries that these files load, except those that a Python wheel brings."""
    listed = subprocess.run(["ldd", *binaries], capture_output=True, text=True, check=False).stdout
    paths = [Path(name) for name in re.findall(r"(/\S+) \(0x", listed) if ".libs/" not in name]
    # An image has no ld.so.cache, so its loader searches only the default folders.
    links = {
        f"/usr/lib/{path.name}": os.path.normpath(path)
        for path in paths
        if not str(path).startswith(("/lib", "/usr/lib"))
    }
    return {os.path.normpath(path): path.resolve() for path in paths} | links


def with_libraries(*programs: str | Path) -> dict[str, Path | str]:
    """Returns the files of these programs, as `/bin/NAME`, and of the libraries that they load."""
    files = {}
    for program in programs:
        path = files[f"/bin/{Path(program).name}"] = Path(shutil.which(program)).resolve()
        files |= libraries_of(path)
    return files


def busybox() -> Files:
    """Returns the files of a small system with the accounts root and app."""
    names = subprocess.check_output(["busybox", "--list"], text=True).split()
    return {
        **{f"/bin/{name}": "busybox" for name in names},
        **with_libraries("busybox"),
        "/etc/passwd": b"root:x:0:0::/root:/bin/sh\napp:x:1234:1235::/home/app:/bin/sh\n",
        "/etc/group": b"root:x:0:\napp:x:1235:\nvideo:x:44:app\n",
    }


def _layer(files: Files) -> bytes:
    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.mode, entry.mtime = _MODES.get(Path(entry.name).name, 0o755), 0
        entry.uid = entry.gid = 1234 if entry.name.startswith("home/app") else 0
        return entry

    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for folder in sorted({one for name in files for one in Path(name[1:]).parents[:-1]}):
            entry = plain(tarfile.TarInfo(str(folder)))
            entry.type = tarfile.DIRTYPE
            archive.addfile(entry)
        for name, source in files.items():
            entry = plain(tarfile.TarInfo(name[1:]))
            if isinstance(source, Path):
                archive.add(source, entry.name, filter=plain)
            elif isinstance(source, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, source
                archive.addfile(entry)
            else:
                entry.size = len(source)
                archive.addfile(entry, io.BytesIO(source))
    return buffer.getvalue()


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class Registry:
    """Debian's `docker-registry`. All that share a folder have the same images."""

    def __init__(
        self, folder: Path, port: int, *, is_private: bool = False, address: str = "127.0.0.1"
    ) -> None:
        self.folder, self.host, self._config = folder, f"{address}:{port}", folder / f"{port}.yml"
        #: Of the first architecture, by `NAME:TAG`.
        self.digests: dict[str, str] = {}
        (folder / "htpasswd").write_text(_HTPASSWD)
        auth = {"auth": {"htpasswd": {"realm": "tests", "path": str(folder / "htpasswd")}}}
        storage = {"filesystem": {"rootdirectory": str(folder)}}
        config = {"version": "0.1", "storage": storage, "http": {"addr": self.host}}
        self._config.write_text(json.dumps(config | (auth if is_private else {})))

    @contextlib.contextmanager
    def running(self) -> Iterator[Registry]:
        command, log = ["docker-registry", "serve", self._config], self._config.with_suffix(".log")
        with log.open("w") as out, subprocess.Popen(command, stdout=out, stderr=out) as process:
            try:
                while "listening on" not in log.read_text():
                    assert process.poll() is None, log.read_text()
                    time.sleep(0.02)
                yield self
            finally:
                process.kill()

    def push(self, name: str, *layers: Files, arches: Sequence[str] = (ARCH,), **run: Any) -> str:
        """Stores `NAME:TAG` with settings such as `Cmd`; returns its reference."""
        repository, _, tag = name.partition(":")
        base, archives = f"http://{self.host}/v2/{repository}", [*map(_layer, layers)]
        packed = [gzip.compress(one, 1, mtime=0) for one in archives]
        stored = [_blob(base, "layer.v1.tar+gzip", one) for one in packed]
        rootfs, manifests = {"type": "layers", "diff_ids": [*map(_digest, archives)]}, []
        for arch in arches:
            system = {"architecture": arch, "os": "linux"}
            config = json.dumps({**system, "config": run, "rootfs": rootfs}).encode()
            parts = {"config": _blob(base, "config.v1+json", config), "layers": stored}
            manifests.append({**_manifest(base, tag, "manifest", parts), "platform": system})
        self.digests[name] = manifests[0]["digest"]
        if len(arches) > 1:
            _manifest(base, tag, "index", {"manifests": manifests})
        return f"{self.host}/{name}"


def _blob(base: str, kind: str, content: bytes) -> dict[str, Any]:
    with _OPENER.open(f"{base}/blobs/uploads/", b"") as answer:
        return _put(f"{answer.headers['Location']}&digest={_digest(content)}", kind, content)


def _manifest(base: str, tag: str, kind: str, parts: dict[str, Any]) -> dict[str, Any]:
    document = {"schemaVersion": 2, "mediaType": f"{_OCI}.{kind}.v1+json", **parts}
    return _put(f"{base}/manifests/{tag}", f"{kind}.v1+json", json.dumps(document).encode())


def _put(url: str, kind: str, content: bytes) -> dict[str, Any]:
    headers = {"Content-Type": f"{_OCI}.{kind}"}
    _OPENER.open(urllib.request.Request(url, content, headers, method="PUT")).close()
    return {"mediaType": f"{_OCI}.{kind}", "digest": _digest(content), "size": len(content)}
