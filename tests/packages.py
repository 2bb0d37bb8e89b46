"""Wheels and archives made on the spot, and a web server on loopback that can stall."""

import contextlib
import hashlib
import http.server
import io
import tarfile
import threading
import zipfile
from collections.abc import Iterator
from pathlib import Path


def wheel(
    folder: Path,
    name: str,
    version: str,
    needs: tuple[str, ...] = (),
    *,
    headers: str = "",
    more: dict[str, str] | None = None,
) -> Path:
    """Write a wheel with the module and the command `name`, which prints its version."""
    info = f"{name}-{version}.dist-info"
    metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{headers}"
    files = {
        f"{name}.py": f"VERSION = {version!r}\ndef main(): print({name!r}, VERSION)\n",
        f"{info}/METADATA": metadata + "".join(f"Requires-Dist: {one}\n" for one in needs),
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/entry_points.txt": f"[console_scripts]\n{name} = {name}:main\n",
        **(more or {}),
    }
    files[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in (*files, f"{info}/RECORD"))
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"{name}-{version}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for member, text in files.items():
            archive.writestr(member, text)
    return path


def tar(*members: tuple[str, str] | tuple[str, str, bytes], mode: str = "w") -> bytes:
    """Pack members: a name and its text, or a name, a link's target and a type of tarfile."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode=mode) as archive:
        for name, text, *kind in members:
            info = tarfile.TarInfo(name)
            if kind:
                info.type, info.linkname = kind[0], text
            else:
                info.size = len(text.encode())
            archive.addfile(info, None if kind else io.BytesIO(text.encode()))
    return packed.getvalue()


class Site(http.server.ThreadingHTTPServer):
    """Serves `files`; a number there is a status. It is a flat index of wheels at `/`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.files: dict[str, bytes | int] = {}
        #: The path and the first byte of each GET.
        self.asked: list[tuple[str, int]] = []
        #: Files whose second half is held back for as long as they are in here.
        self.stalled: set[str] = set()
        self.has_stalled = threading.Event()
        self._released = threading.Condition()

    def artifact(self, name: str, data: bytes) -> dict[str, str]:
        self.files[name] = data
        return {"url": f"{self.url}/{name}", "sha256": hashlib.sha256(data).hexdigest()}

    def release(self) -> None:
        with self._released:
            self.stalled.clear()
            self.has_stalled.clear()
            self._released.notify_all()

    def hold(self, name: str) -> None:
        with self._released:
            if name in self.stalled:
                self.has_stalled.set()
            self._released.wait_for(lambda: name not in self.stalled)


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        site, name = self.server, self.path[1:].partition("?")[0]
        links = "".join(f'<a href="/{one}">{one}</a>' for one in site.files if one.endswith(".whl"))
        data = site.files.get(name, 404) if name else links.encode()
        first = self.headers.get("Range", "bytes=0-").removeprefix("bytes=").partition("-")[0]
        site.asked.append((name, int(first or 0)))
        if isinstance(data, int):
            return self.send_error(data)
        data = data[int(first or 0) :]
        self.send_response(206 if int(first or 0) else 200)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Content-Type", "application/octet-stream" if name else "text/html")
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(data[: len(data) // 2])
            site.hold(name)
            self.wfile.write(data[len(data) // 2 :])
        return None

    def do_HEAD(self) -> None:
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def serving(server: http.server.HTTPServer) -> Iterator[None]:
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    try:
        yield
    finally:
        server.shutdown()
        thread.join()


@contextlib.contextmanager
def site() -> Iterator[Site]:
    with Site() as server, serving(server):
        try:
            yield server
        finally:
            server.release()
