"""Keeps the path of an ended replica until the data that it wrote has arrived. All calls block.

A program may write, close and exit while the kernel still holds megabytes for a slow reader. By
then the replica has left the network maps. Each hub on the path sees from its own tracked flows
that the connection has not finished, so the nodes need no agreement.
"""

import contextlib
import json
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import TypedDict

from zlayer_native.model.generated.network_map import NetworkMap, TunnelPeer
from zlayer_native.replicas.network import conntrack, kernel
from zlayer_native.replicas.network.places import Places
from zlayer_native.system.files.state_files import read_state

#: Seconds that an address may linger: enough for a full send buffer of 4 MiB at 300 kbit/s.
LINGER_SECS = 120
#: The same for a worker that shuts down, and the seconds between its checks.
_SHUTDOWN_SECS, _POLL_SECS = 10, 0.1


class _Path(TypedDict):
    """The way to an address: the link of the local replica `fence`, or the tunnel to `peer`."""

    fence: int | None
    peer: TunnelPeer | None
    #: The monotonic time at which the path is closed in any case.
    deadline: float


class Lingering:
    """The addresses that have left the node's map, and still have unfinished TCP connections."""

    def __init__(self, places: Places) -> None:
        self._hub = places.hub
        self._file = places.folder / "lingering.json"
        self._paths: dict[str, _Path] = {}

    @property
    def addresses(self) -> set[str]:
        """All lingering addresses."""
        return {*self._paths}

    @property
    def fences(self) -> set[int]:
        """The local replicas whose links and namespaces must stay."""
        return {path["fence"] for path in self._paths.values() if path["fence"] is not None}

    def adopt(self) -> None:
        """Continue with the addresses of an earlier process."""
        self._paths = read_state(self._file, dict[str, _Path]) or {}

    def follow(self, before: NetworkMap, after: NetworkMap) -> set[str]:
        """Keep addresses that the new map drops for a while; return those now gone for good."""
        if before == after and not self._paths:
            return set()
        current = dict(_paths_of(after))
        dropped = {address: path for address, path in _paths_of(before) if address not in current}
        candidates = dropped | self._paths
        now = time.monotonic()
        eligible = {
            address: path
            for address, path in candidates.items()
            if now < path["deadline"] and address not in current and address not in before["lost"]
        }
        self._keep({address: eligible[address] for address in self._unfinished(eligible)})
        # A peer's replica returns to the map when this node joins its network again.
        returned = {
            address
            for address in candidates.keys() & current.keys()
            if _owner(candidates[address]) == _owner(current[address])
        }
        return candidates.keys() - self._paths.keys() - returned

    def add_to(self, peers: Sequence[TunnelPeer]) -> list[TunnelPeer]:
        """Return the map's peers together with the lingering addresses and their nodes."""
        by_hub = {peer["node"]["hub"]: peer for peer in peers}
        for address, path in sorted(self._paths.items()):
            if former := path["peer"]:
                hub = former["node"]["hub"]
                peer = by_hub.get(hub, former)
                by_hub[hub] = {**peer, "replicas": [*peer["replicas"], address]}
        return [*by_hub.values()]

    def clear(self) -> None:
        """Forget all addresses."""
        self._paths = {}
        self._file.unlink(missing_ok=True)

    def _keep(self, paths: dict[str, _Path]) -> None:
        if paths != self._paths:
            self._file.write_text(json.dumps(paths))
            self._paths = paths

    def _unfinished(self, paths: dict[str, _Path]) -> set[str]:
        """Return the addresses that a connection with undelivered data may still need."""
        if not (paths and kernel.is_namespace(self._hub)):
            return set()
        with kernel.inside(self._hub):
            connections = [flow for flow in conntrack.flows(paths) if flow.is_connected]
        needed: set[str] = set()
        for flow in connections:
            ends = [end for end in (flow.client, flow.server) if end.address in paths]
            # When a node's last member of a network ends, its living readers leave the map too.
            writers = [end for end in ends if paths[end.address]["peer"] is None] or ends
            if not all(end.has_finished for end in writers):
                needed.update(end.address for end in ends)
        return needed


def wait_until_sent(namespaces: Iterable[Path]) -> None:
    """Give ended replicas a short time to deliver their data, before their hub is removed."""
    deadline = time.monotonic() + _SHUTDOWN_SECS
    for namespace in namespaces:
        with contextlib.suppress(OSError), kernel.inside(namespace):
            while time.monotonic() < deadline and _has_queued_data():
                time.sleep(_POLL_SECS)


def _has_queued_data() -> bool:
    tables = Path("/proc/thread-self/net").glob("tcp*")
    sockets = (line.split() for table in tables for line in table.read_text().splitlines()[1:])
    # The fifth column begins with the length of the send queue, in which a FIN counts as one byte.
    return any(int(columns[4].partition(":")[0], 16) > 1 for columns in sockets)


def _paths_of(network_map: NetworkMap) -> Iterator[tuple[str, _Path]]:
    """Yield each address of a map with its path, as if the address began to linger now."""
    deadline = time.monotonic() + LINGER_SECS
    for replica in network_map["replicas"]:
        yield replica["address"], {"fence": replica["fence"], "peer": None, "deadline": deadline}
    for peer in network_map["peers"]:
        bare: TunnelPeer = {**peer, "replicas": [], "fences": []}
        path: _Path = {"fence": None, "peer": bare, "deadline": deadline}
        yield peer["node"]["host"], path
        for address in peer["replicas"]:
            # A peer without fences is out of contact, so its replicas have not ended in order.
            yield address, path if peer["fences"] else {**path, "deadline": 0}


def _owner(path: _Path) -> int | str | None:
    return path["peer"]["key"] if path["peer"] else path["fence"]
