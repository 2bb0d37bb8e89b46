"""Machines as namespaces on one link, each with a real hub. Sockets stand for replicas."""

import contextlib
import os
import select
import socket

from tests.patience import PATIENCE
from zlayer_native.replicas.network import kernel
from zlayer_native.replicas.network.hub import Hub, remove_network
from zlayer_native.replicas.network.places import Places
from zlayer_native.replicas.network.support import run
from zlayer_native.replicas.settings import NetworkSettings

SERVICE = "10.199.2.1"
_IP_TRANSPARENT = 19


def address_of(fence):
    return f"10.199.1.{fence}"


def service(*fences):
    return [{"address": SERVICE, "targets": [*map(address_of, fences)]}]


def published(port, fence=1, **more):
    return {
        "declared": {"port": port, "target": 80, **more},
        "targets": [{"address": address_of(fence), "port": 80}],
        "fences": [fence],
        "is_inherited": False,
    }


class Machine:
    def __init__(self, folder, number):
        self.folder = folder / f"{os.getpid()}-{number}"
        self.places = Places(self.folder)
        self.host = self.places.hub.with_name(f"host-{self.places.name}")
        self.address = f"192.0.2.{number}"
        self.node = {"host": f"10.199.0.{2 * number}", "hub": f"10.199.0.{2 * number + 1}"}
        self._key = run("wg", "genkey").strip()
        self.hub = Hub(self.places, NetworkSettings(), self._key)
        kernel.make_namespace(self.host)
        with kernel.inside(self.host):
            kernel.sysctl("ipv4/ip_forward").write_text("0")
        self.run("ip link set lo up")

    def run(self, script):
        with kernel.inside(self.host):
            return run("sh", "-ec", script)

    def replica(self, fence):
        return self.places.namespace(fence)

    def as_peer(self, *fences):
        return {
            "name": self.address,
            "key": run("wg", "pubkey", text=self._key).strip(),
            "endpoint": f"{self.address}:3672",
            "node": self.node,
            "replicas": [*map(address_of, fences)],
            "fences": [1],
        }

    def apply(self, fences, networks, **parts):
        """Applies a map in which `networks` has the fences of the members of each."""
        lists = ("services", "lost", "routed", "published", "peers", "ingresses", "faults")
        self.map = {
            **{name: [] for name in lists},
            "node": self.node,
            "replicas": [{"fence": fence, "address": address_of(fence)} for fence in fences],
            "networks": {
                name: {"members": [*map(address_of, members)], "names": {}}
                for name, members in networks.items()
            },
            **parts,
        }
        return self.again(is_check=False)

    def again(self, *, is_check=True, alive=None):
        with kernel.inside(self.host):
            return self.hub.apply({"map": self.map, "needed": {}}, alive or {}, is_check=is_check)

    def restart(self):
        self.hub.close()
        self.hub = Hub(self.places, NetworkSettings(), self._key)
        self.map = self.hub.adopt()["map"]
        return self.again()

    def clear(self):
        self.hub.close()
        with kernel.inside(self.host):
            remove_network(self.folder)


@contextlib.contextmanager
def two_machines(folder):
    with contextlib.ExitStack() as exits:
        first, second = both = [Machine(folder, number) for number in (1, 2)]
        for machine in both:
            exits.callback(kernel.remove_namespace, machine.host)
            exits.callback(machine.clear)
        first.run(f"ip link add eth0 type veth peer name eth0 netns {second.host.name}")
        for machine in both:
            machine.run(f"ip address add {machine.address}/24 dev eth0; ip link set eth0 up")
        yield both


def bound(namespace, port=0, kind=socket.SOCK_STREAM, address=""):
    """Returns a socket there, whose address need not be the namespace's own."""
    with kernel.inside(namespace):
        made = socket.socket(type=kind)
    made.settimeout(PATIENCE)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.setsockopt(socket.IPPROTO_IP, _IP_TRANSPARENT, bool(address))
    made.bind((address, port))
    return made


def visit(source, destination, target, port=80, secs=PATIENCE):
    """Connects; returns the address that a listener in `target` sees, `refused` or `silent`."""
    with bound(target, port) as listener, bound(source) as client:
        listener.listen()
        client.settimeout(secs)
        try:
            client.connect(destination)
        except ConnectionRefusedError:
            return "refused"
        except TimeoutError:
            return "silent"
        accepted, (seen, _) = listener.accept()
        accepted.close()
        return seen


@contextlib.contextmanager
def connected(source, destination, target):
    """Yields the client and the server of a connection that arrives at port 80 of `target`."""
    with bound(source) as client:
        with bound(target, 80) as listener:
            listener.listen()
            client.connect(destination)
            server = listener.accept()[0]
        with server:
            server.settimeout(PATIENCE)
            yield client, server


def has_mail(receiver):
    return bool(select.select([receiver], [], [], 0.2)[0])
