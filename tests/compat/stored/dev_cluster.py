"""What `zlayerd dev --data-dir` keeps: a value, and a service with data in a volume.

The folder records the cluster's ports, so its site must run in `network.own_network`.
"""

import contextlib
import json
import signal
from collections.abc import Callable, Iterator

from tests.compat.stored.site import Site
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

_FOLDER = "dev"

_SERVICE = """
name: counter
volumes: {data: {}}
update: {healthy_for: 0s}
exec: [sh, -c, 'echo start >> $VOLUME_DATA/starts; exec sleep 600']
"""


def is_offered(running: Site) -> bool:
    return "--data-dir" in running.zlayerd("dev", "--help")


def write(running: Site) -> dict[str, int]:
    """Runs the cluster once; returns its ports."""
    (running.root / "work/counter.yaml").write_text(_SERVICE)
    with _running_dev(running) as zlayerd:
        zlayerd("kv", "put", "greeting", "kept")
        zlayerd("apply", "-f", "work/counter.yaml", "--wait")
        assert _count_starts(running) == 1
    for log in (running.root / _FOLDER).glob("*.log"):  # They have paths of this machine.
        log.unlink()
    return _ports(running)


def check(running: Site, ports: dict[str, int]) -> None:
    """Asserts that a later release runs the same cluster, on the same ports and volume."""
    with _running_dev(running) as zlayerd:
        assert zlayerd("kv", "get", "greeting").strip() == "kept"
        eventually(lambda: _count_starts(running) == 2, within=LONG_PATIENCE, what="a second start")
        assert ports.items() <= _ports(running).items()


@contextlib.contextmanager
def _running_dev(running: Site) -> Iterator[Callable[..., str]]:
    """Yields a function that runs a command against the cluster."""
    dev = running.start(_FOLDER, "dev")
    eventually(lambda: "demo.0" in dev.text(), within=LONG_PATIENCE, what=dev.text)
    env = {
        "ZLAYER_ADDR": f"127.0.0.1:{_ports(running)['server.http']}",
        "ZLAYER_TOKEN_FILE": f"{_FOLDER}/server/admin.token",
    }
    yield lambda *args: running.zlayerd(*args, env=env)
    dev.signal(signal.SIGINT)
    assert dev.wait(LONG_PATIENCE) == 0, dev.text()


def _ports(running: Site) -> dict[str, int]:
    return json.loads((running.root / _FOLDER / "ports.json").read_text())


def _count_starts(running: Site) -> int:
    return sum(len(path.read_text().split()) for path in (running.root / _FOLDER).rglob("starts"))
