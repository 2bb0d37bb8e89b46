"""HAProxy and nginx, configured as in the guide but without retries, and a load on each."""

import contextlib
import re
import shlex
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from tests.harness import ZLAYERD, Cluster, Process
from tests.ports import free_port

_DOCS = Path(__file__).parents[2] / "docs"
_PAGES = (_DOCS / "guides/discovery.md", _DOCS / "reference/discovery.md")
_CLIENTS = 8


def block(language: str, having: str = "") -> str:
    """The manual's first block of code in a language that has these words."""
    manual = "".join(page.read_text() for page in _PAGES)
    blocks = re.findall(rf"```{language}\n(.*?)```", manual, re.DOTALL)
    return next(text for text in blocks if having in text)


@contextlib.contextmanager
def _running(command: list[str], log: Path) -> Iterator[None]:
    with log.open("wb") as output, subprocess.Popen(command, stderr=output) as process:
        try:
            yield
        finally:
            process.terminate()


@contextlib.contextmanager
def haproxy(root: Path, dns: str, slots: int = 6) -> Iterator[int]:
    """Runs HAProxy on SRV records; yields its port."""
    port, path = free_port(), root / "haproxy.cfg"
    text = block("haproxy").replace("10.0.0.1:3653", dns).replace(":8080", f"127.0.0.1:{port}")
    text = text.replace("defaults\n", "defaults\n    retries 0\n").replace("web 6", f"web {slots}")
    path.write_text(f"global\n    maxconn 200\n    nbthread 1\n{text}")
    with _running(["haproxy", "-db", "-f", str(path)], root / "haproxy.log"):
        yield port


@contextlib.contextmanager
def nginx(cluster: Cluster, token: Path) -> Iterator[int]:
    """Runs nginx, and the watch that writes its servers; yields its port."""
    root, port = cluster.root, free_port()
    text = block("nginx").replace("/etc/nginx", str(root)).replace("8080", f"127.0.0.1:{port}")
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{kind}_temp_path {root}/{kind};" for kind in kinds)
    (root / "nginx.conf").write_text(
        f"daemon off; pid {root}/nginx.pid; error_log stderr; events {{}}\n"
        f"http {{ access_log off; proxy_next_upstream off; {folders}\n{text}}}"
    )
    (root / "web.endpoints").touch()
    command = ["nginx", "-e", "stderr", "-c", str(root / "nginx.conf")]
    watch = block("sh").replace("/etc/nginx", str(root))
    words = shlex.split(watch.replace("nginx -s", f"{' '.join(command)} -s"))[1:]
    words += ["--addr", cluster.url, "--token-file", str(token)]
    with (
        _running(command, root / "nginx.log"),
        contextlib.closing(Process(words, root / "watch.log", ZLAYERD)),
    ):
        yield port


def fetch(port: int) -> str:
    """Returns the body of a good answer, or what went wrong after `failed: `."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\nHost: localhost\r\n\r\n")
            with connection.makefile("rb") as stream:
                head, _, body = stream.read().decode().partition("\r\n\r\n")
    except OSError as error:
        return f"failed: {error}"
    return body if head[9:12] == "200" and body else f"failed: {head[:40]!r}"


@contextlib.contextmanager
def load(port: int, per_second: int) -> Iterator[list[str]]:
    """Sends requests at an even rate for the time of the block; yields the growing results."""
    results: list[str] = []
    ended = threading.Event()

    def send(due: float) -> None:
        while not ended.wait(due - time.monotonic()):
            results.append(fetch(port))
            due += _CLIENTS / per_second

    starts = (time.monotonic() + number / per_second for number in range(_CLIENTS))
    threads = [threading.Thread(target=send, args=(start,)) for start in starts]
    for thread in threads:
        thread.start()
    try:
        yield results
    finally:
        ended.set()
        for thread in threads:
            thread.join()
