"""Servers, workers and an outsider with a registry, each on a host of a test's network."""

import contextlib
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.builds import RELEASE_LEVEL
from tests.cluster.containers.registry import Registry, busybox
from tests.cluster.inside.caller import AS_ROOT, open_folder
from tests.cluster.network.boot import RANGE, Boot
from tests.cluster.support.namespaces import Network, _entered, address
from tests.cluster.support.servers import Servers
from tests.harness import ZLAYERD, eventually
from tests.patience import PATIENCE
from tests.requirements import require
from zlayer_native import Replica, blocking
from zlayer_native.node.temporary.settling import LEVEL_MAX

MARKS = [pytest.mark.cluster, pytest.mark.timeout(600), AS_ROOT]
#: Keys that spare a test the waits of a start and a stop.
QUICK = {"update": {"healthy_for": "0s"}, "stop": {"unready_first": "0s", "timeout": "1s"}}
_CLIENT = """
import time, zlayer_native as zl
with zl.blocking.Client() as client:
    client.values.put("app/seen", "yes")
time.sleep(600)
"""
#: Keys of a service that writes the value `app/seen` with its own identity.
ALLOWED = {
    "image": None,
    "sandbox": True,
    "exec": [sys.executable, "-c", _CLIENT],
    "allow": ["kv:rw:app/"],
}


def serving(text: str, port: int | str = 80) -> list[str]:
    """A command of the image `box` that answers HTTP requests with a text."""
    return ["sh", "-c", f"printf %s {text} >index.html; exec httpd -f -p {port}"]


class Site:
    """The servers are the first hosts. The last is the outsider, and the workers' gateway.

    Each worker has its name in the label `at`.
    """

    def __init__(
        self,
        cleanup: contextlib.ExitStack,
        servers: int,
        workers: Mapping[str, int],
        program: Sequence[str],
    ) -> None:
        #: The `zlayerd` of the workers that start from now on.
        self.program = program
        level = LEVEL_MAX if program == ZLAYERD else RELEASE_LEVEL
        self._cleanup = cleanup
        #: The host of each worker.
        self.hosts = workers
        self.outsider = max(servers, *workers.values()) + 1
        self.root = cleanup.enter_context(open_folder())
        self.network = cleanup.enter_context(Network(self.outsider))
        self.servers = Servers(self.root, servers, self.network, heartbeat_grace=300)
        self.boots: dict[str, Boot] = {}
        self._connections: dict[str, Any] = {}
        cleanup.callback(self._print_logs)
        cleanup.callback(self.servers.close)
        self._start_registry()
        if self.outsider == 2:  # A machine by itself has its server on loopback.
            self.servers[1].workers = "127.0.0.1:3670"
        self.servers.form(program, level=level)
        self.api = self.project("default")
        self._token = self.servers.token(uses=len(workers))
        for name in workers:
            self.boot(name)
        self.servers.wait_settled(level)
        for name in workers:
            self.api.label(name, {"at": name})

    def _start_registry(self) -> None:
        (folder := self.root / "registry").mkdir()
        self.registry = Registry(folder, 5000, address=address(self.outsider))
        with self.outside():
            self._cleanup.enter_context(self.registry.running())
            self.box = self.pinned(
                self.registry.push("box:1", busybox(), User="app", WorkingDir="/tmp")
            )
        entry = f'[[registry]]\nlocation = "{self.registry.host}"\ninsecure = true\n'
        (self.root / "registries.conf").write_text(entry)
        # Nothing listens there, so the look-up of an unknown name fails at once.
        (self.root / "resolv.conf").write_text(f"nameserver {address(self.outsider)}\n")

    def _print_logs(self) -> None:
        for worker in self.servers.started_workers.values():
            print(f"--- {worker.name}\n{worker.log_tail(30)}")

    def pinned(self, image: str) -> str:
        """The reference with its digest, which needs no look-up."""
        return f"{image}@{self.registry.digests[image.partition('/')[2]]}"

    # --- machines -----------------------------------------------------------------------------

    def boot(self, name: str) -> None:
        """Switches a worker's machine on; does not wait."""
        paths = ("/etc/containers/registries.conf", "/etc/resolv.conf")
        mounts = {path: self.root / Path(path).name for path in paths}
        boot = self.boots[name] = Boot(self.network, self.hosts[name], mounts)
        self._cleanup.callback(boot.power_off)
        boot.sh(f"ip route replace default via {address(self.outsider)}")
        self._start_worker(name)

    def _start_worker(self, name: str) -> None:
        nodes = self.servers[1].get("/api/v1/cluster/nodes")["items"]
        former = next((int(node["incarnation"]) for node in nodes if node["name"] == name), 0)
        program, setting = self.boots[name].program(self.program), f"services.network.range={RANGE}"
        self.servers.start_worker(name, self._token, program=program, more=["--set", setting])
        self.servers.started_workers[name].former = former

    def restart_worker(self, name: str, how: signal.Signals, level: int = LEVEL_MAX) -> None:
        process = self.servers.started_workers[name].process
        process.signal(how)
        process.wait(PATIENCE)
        self._start_worker(name)
        self.servers.wait_settled(level)

    def address(self, name: str) -> str:
        return address(self.hosts[name])

    @contextlib.contextmanager
    def routed_through(self, name: str) -> Iterator[None]:
        """Makes a worker forward packets, as Docker does, and the outsider's way to the range."""

        def change_route(verb: str) -> None:
            with self.outside():
                subprocess.run(["ip", "route", verb, RANGE, "via", self.address(name)], check=True)

        self.boots[name].sh("echo 1 >/proc/sys/net/ipv4/conf/eth0/forwarding")
        change_route("add")
        try:
            yield
        finally:
            change_route("delete")

    # --- where this thread's sockets are ------------------------------------------------------

    def outside(self) -> contextlib.AbstractContextManager[None]:
        return self.network.inside(self.outsider)

    def on(self, name: str) -> contextlib.AbstractContextManager[None]:
        return self.network.inside(self.hosts[name])

    @contextlib.contextmanager
    def within(self, replica: Replica) -> Iterator[None]:
        (path,) = self.boots[replica.node].root.glob(f"run/netns/zlayer-*-{replica.fence}")
        with _entered(str(path)):
            yield

    # --- the operator -------------------------------------------------------------------------

    def project(self, name: str) -> Any:
        """A connection to server 1. Its thread stays on that host."""
        if name not in self._connections:
            server = self.servers[1]
            with self.network.inside(1):
                opened = blocking.connect(server.url, token_file=server.admin_token, project=name)
            self._connections[name] = self._cleanup.enter_context(opened)
        return self._connections[name]

    def cli(self, *words: str | Path) -> str:
        done = self.servers[1].cli(*map(str, words))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def declare(self, name: str, accept_volumes: Sequence[str] = (), **keys: Any) -> None:
        """Applies a service, which by default answers with its name in the network `shop`."""
        spec = {"name": name, "image": self.box, "exec": serving(name), "network": "shop"}
        spec |= QUICK | keys
        declared = {key: value for key, value in spec.items() if value is not None}
        self.api.services.apply(declared, accept_volumes=accept_volumes)

    def service(self, name: str, **keys: Any) -> Replica:
        """As `declare`; returns its first replica once all are healthy."""
        self.declare(name, **keys)
        return self.api.services.wait(name, PATIENCE).replicas[0]

    def remove(self, *names: str) -> None:
        """Removes services, and waits until they are gone."""
        for name in names:
            self.api.services.remove(name)
        eventually(
            lambda: not any(service.name in names for service in self.api.services.list()),
            within=PATIENCE,
            what=f"{names} are gone",
        )

    def sh(self, target: str, script: str, project: str = "default") -> str:
        """Both outputs of a script in a replica."""
        done = self.project(project).exec(target, ["sh", "-ec", script])
        return (done.stdout + done.stderr).decode().strip()

    def address_in_hosts(self, target: str, name: str) -> str:
        """Waits for a name in a replica's /etc/hosts, which can lag behind a new service."""

        def line() -> str:
            return self.sh(target, f"grep -w {name} /etc/hosts")

        eventually(line, within=PATIENCE, what=f"{name} in the hosts file of {target}")
        return line().split()[0]

    def wait_tidy(self, *names: str) -> None:
        """Waits until nothing of any network is left on these workers, or on all."""

        def left() -> list[str]:
            return [item for name in names or self.boots for item in self.boots[name].leftovers()]

        eventually(lambda: not left(), within=PATIENCE, what=lambda: f"left: {left()}")


@contextlib.contextmanager
def running_site(
    servers: int = 1, *, program: Sequence[str] = ZLAYERD, **workers: int
) -> Iterator[Site]:
    """A settled cluster, with the workers on the given hosts."""
    require(ip="iproute2", nft="nftables", nsenter="util-linux", wg="wireguard-tools")
    names = ("podman", "crun", "busybox", "docker-registry")
    require(by="test-programs-setup", **{name: name for name in names})
    with contextlib.ExitStack() as cleanup:
        yield Site(cleanup, servers, workers, program)
