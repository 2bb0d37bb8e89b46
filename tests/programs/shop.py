"""The three machines of docs/tutorials/web-team.md, and a registry and visitors on a fourth."""

import collections
import contextlib
import http.client
import shlex
import shutil
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

from tests.cluster.life.machines import Machine
from tests.cluster.life.manual import Section
from tests.cluster.network.boot import RANGE, Boot
from tests.cluster.network.traffic import reachable
from tests.cluster.support.namespaces import Network, address
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE

PAGE = "tutorials/web-team.md"
FILES = Path(__file__).parents[2] / "examples" / "application"
DOWNLOADS = Path(__file__).parents[2] / "target" / "programs"
_HOST = "shop.example.com"
_PER_SECOND = 100
_VISITORS = 20
#: Of each ten requests: the method, the path, the form, and words of a good answer.
_REQUESTS = [
    ("POST", "/", "item=cake", b"cake"),
    *[("GET", "/", None, b"orders")] * 9,
]
#: Sends the nodes to the test's registry for every image of the page.
_MIRROR = '[[registry]]\nprefix = "{}"\nlocation = "{}"\ninsecure = true\n'


def commands(heading: str, block: int = 0) -> list[str]:
    return Section(PAGE, heading).commands(block)


class Shop:
    """The machines, prepared as the page says in its prose."""

    def __init__(self, network: Network, root: Path, registry: str) -> None:
        self._network = network
        self.machines = {number: Machine(network, number, root) for number in (1, 2, 3)}
        self.main = self.machines[1]
        self.boots: dict[int, Boot] = {}
        #: How many of the visitors' orders were acknowledged.
        self.ordered = 0
        self._results: list[str] = []
        for machine in self.machines.values():
            _prepare(machine, registry)

    def follow(self, heading: str, block: int = 0) -> None:
        """Runs a block on machine 1. Where the page shows output, it must be that."""
        for command in Section(PAGE, heading).blocks[block].commands:
            printed = self.main.run(f"env sh -c {shlex.quote(command.text.strip())}").stdout
            assert not command.printed or printed.strip() == command.printed.strip()

    def boot(self, machine: Machine) -> None:
        """Starts the daemon, which sees its machine's mirrors, and the id of a new boot."""
        mounts = {
            "/etc/containers/registries.conf": machine.path("etc/registries.conf"),
            "/var/lib": machine.path("lib"),
        }
        boot = self.boots[machine.number] = Boot(self._network, machine.number, mounts)
        boot.sh("mount -t tmpfs none /sys/fs/cgroup")  # The machines must not share cgroups.
        server = commands("Start the cluster")[-1].removesuffix(" &")
        machine.start(f"{shlex.join(boot.program(['env', '-C', str(machine.home)]))} {server}")
        eventually(lambda: machine.get("/health"), within=LONG_PATIENCE, what=f"{machine} answers")

    def power_off(self, machine: Machine) -> None:
        if boot := self.boots.pop(machine.number, None):
            boot.power_off()
        machine.power_off()

    def open_ports(self, *ports: int) -> set[int]:
        """Those that a visitor reaches on any machine. Traefik's is expected."""
        targets = [(address(number), port) for number in self.machines for port in ports]
        with self._network.inside(4):
            return {port for _, port in reachable(targets, {(address(1), 443)})}

    def leader(self, asked: Machine) -> int:
        return asked.get("/api/v1/status")["leader"]

    def processes(self, *names: str) -> set[int]:
        """The ids of these programs' main processes, on all machines."""
        found = {}
        for boot in self.boots.values():
            for process in boot.processes():
                with contextlib.suppress(psutil.NoSuchProcess):
                    name = process.name()
                    if name in names and psutil.Process(process.ppid()).name() != name:
                        found[process.pid] = name
        assert set(found.values()) == set(names)
        return set(found)

    def wait_for_requests(self) -> None:
        """Lets visitors go on for the time of several polls of Traefik."""
        wanted = len(self._results) + 3 * _PER_SECOND
        eventually(lambda: len(self._results) >= wanted, within=LONG_PATIENCE, what="requests")

    def sql(self, query: str) -> str:
        line = f"zlayerd exec db -- psql -U shop -Atc '{query}'"
        return self.main.run(line).stdout.strip()

    @contextlib.contextmanager
    def visited(self, during: str) -> Iterator[None]:
        """Sends 100 requests a second during the block. None may fail, and none is repeated."""
        tls = ssl.create_default_context(cafile=self.main.path("cert.pem"))
        results = self._results = []
        ended, began = threading.Event(), time.monotonic()

        def visit(number: int) -> None:
            due = began + number / _PER_SECOND
            with contextlib.closing(_Browser(tls)) as browser:
                while not ended.wait(due - time.monotonic()):
                    results.append(browser.fetch(*_REQUESTS[number % len(_REQUESTS)]))
                    due, number = due + _VISITORS / _PER_SECOND, number + 1

        threads = [threading.Thread(target=visit, args=(n,)) for n in range(_VISITORS)]
        with self._network.inside(4):
            for thread in threads:
                thread.start()
        try:
            self.wait_for_requests()
            yield
            self.wait_for_requests()
        finally:
            ended.set()
            for thread in threads:
                thread.join()
            counts = collections.Counter(results)
            self.ordered += counts["POST"]
            print(f"{during}: {len(results)} requests in {time.monotonic() - began:.0f} s {counts}")
        assert counts.keys() == {"GET", "POST"}, f"requests failed during {during}: {counts}"


class _Browser(http.client.HTTPConnection):
    """Keeps one connection to Traefik open."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        super().__init__(_HOST)
        self._tls = tls

    def connect(self) -> None:
        plain = socket.create_connection((address(1), 443), PATIENCE)
        self.sock = self._tls.wrap_socket(plain, server_hostname=_HOST)

    def fetch(self, method: str, path: str, form: str | None, expected: bytes) -> str:
        """Returns the method if the answer is good, and otherwise what went wrong."""
        try:
            self.request(method, path, form, {"Content-Type": "application/x-www-form-urlencoded"})
            answer = self.getresponse()
            body = answer.read()
        except (OSError, http.client.HTTPException) as error:
            self.close()
            return f"{method} {path}: {error!r}"
        if answer.status == 200 and expected in body:
            return method
        return f"{method} {path}: {answer.status} {body[:40]!r}"


def _prepare(machine: Machine, registry: str) -> None:
    """Gives a machine the files, and the names of the site and the registries."""
    shutil.copytree(FILES, machine.home, dirs_exist_ok=True)
    node = machine.path("node.yaml")
    text = node.read_text().replace("10.0.0.", address(0).removesuffix("0"))
    text += f"services: {{network: {{range: {RANGE}}}}}\n"
    node.write_text(text.replace("node_id: 1", f"node_id: {machine.number}"))
    machine.path(".curlrc").write_text(f'connect-to = "::{address(1)}:"\n')
    mirrors = (_MIRROR.format(name, registry) for name in ("docker.io", "registry.example.com"))
    machine.path("etc/registries.conf").write_text("".join(mirrors))
