"""What a release with private networks stores: addresses, an alias and a published port.

The worker changes links and firewall rules, so its site must run in `own_network`.
"""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import psutil

from tests.compat.stored.site import Site
from tests.harness import eventually
from tests.machines.host import network_namespace
from tests.patience import LONG_PATIENCE

#: Labels of the worker's join token.
LABELS = {"role": "networked"}
_WORKER, _SELECT, _PAGE = "networked", "role=networked", "the catalogue"
_PUBLISHED = "127.0.0.1:8080"

_SERVICE = {
    "sandbox": True,
    "exec": ["sh", "-c", f"printf '{_PAGE}' > index.html; exec python3 -m http.server 80"],
    "select": _SELECT,
    "network": ["shop", "backoffice"],
    "aliases": ["products"],
    "ports": {"http": 80},
    "publish": [f"{_PUBLISHED}:80"],
    "update": {"healthy_for": "0s"},
}

_FETCH_BY_ALIAS = "from urllib.request import *; print(urlopen('http://products').read().decode())"

#: The worker keeps its replicas' namespaces in `/run`, and leaves them there when it is killed.
_OWN_RUN = ("unshare", "--mount", "sh", "-ec", 'mount -t tmpfs none /run; exec "$@"', "sh")


@contextlib.contextmanager
def own_network() -> Iterator[None]:
    """Puts this thread, and all that it starts, into a namespace that has only loopback."""
    with network_namespace():
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        try:
            yield
        finally:
            _end_resolvers()


def _end_resolvers() -> None:
    """Kills the resolvers in this thread's namespace, which outlive a killed worker."""
    for process in psutil.process_iter():
        with contextlib.suppress(OSError, psutil.NoSuchProcess):
            is_here = Path("/proc/thread-self/ns/net").samefile(f"/proc/{process.pid}/ns/net")
            if is_here and process.name() == "zlayer-resolver":
                process.kill()


def is_offered(running: Site) -> bool:
    return "--network" in running.zlayerd("run", "--help")


def write(running: Site, token_file: str) -> dict[str, Any]:
    """Runs the service on a worker of its own, and kills that; returns what `check` needs."""
    running.start_worker(_WORKER, "--token-file", token_file, through=_OWN_RUN)
    running.send("first", "PUT", "services/catalogue", _SERVICE)
    _wait_for_published_port(running)
    written = {"addresses": _addresses(running)}
    # Only `check` starts this worker again, so no other stored work may be placed on it.
    running.as_admin("node", "cordon", _WORKER)
    running.kill(_WORKER)
    return written


def check(running: Site, written: dict[str, Any]) -> None:
    """Asserts that a later release runs the service at the same addresses and port."""
    running.as_admin("node", "uncordon", _WORKER)
    running.start_worker(_WORKER, through=_OWN_RUN)
    _wait_for_published_port(running)
    assert _addresses(running) == written["addresses"]
    assert _in_network(running, "python3", "-c", _FETCH_BY_ALIAS) == _PAGE


def _wait_for_published_port(running: Site) -> None:
    def responds() -> bool:
        with contextlib.suppress(httpx.TransportError):
            return httpx.get(f"http://{_PUBLISHED}").text == _PAGE
        return False

    eventually(
        responds, within=LONG_PATIENCE, what=lambda: running.as_admin("service", "ps", "catalogue")
    )


def _addresses(running: Site) -> dict[str, str]:
    """Returns the replica's address, and the one that a task gets for the service's name."""
    (replica,) = running.get("first", "services/catalogue")["replicas"]
    resolved = _in_network(running, "getent", "hosts", "catalogue")
    return {"replica": replica["address"], "service": resolved.split()[0]}


def _in_network(running: Site, *command: str) -> str:
    options = ("--sandbox", "--network", "shop", "--select", _SELECT)
    return running.as_admin("run", *options, "--", *command).strip()
