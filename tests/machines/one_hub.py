"""Runs on a guest in place of a worker, which takes minutes to set up under emulation.

one_hub.py NUMBER PEER_KEY   makes node 1 or 2 with one replica, and prints its namespace
one_hub.py                   removes it
"""

import sys
from pathlib import Path

from zlayer_native.replicas.network.hub import Hub, remove_network
from zlayer_native.replicas.network.places import Places
from zlayer_native.replicas.settings import NetworkSettings

GUARD_FOLDER = Path("/srv/services")
FENCE = 1


def make(own: int, peer_key: str) -> None:
    other, settings = 3 - own, NetworkSettings()
    nodes = {at: {"host": f"10.199.{at}.1", "hub": f"10.199.{at}.2"} for at in (1, 2)}
    replicas = {at: f"10.199.{at}.3" for at in nodes}
    peer = {"name": "peer", "key": peer_key, "endpoint": f"10.0.0.{other}:{settings.port}"}
    peer |= {"node": nodes[other], "replicas": [replicas[other]], "fences": [FENCE]}
    port = {"declared": {"port": 8080, "target": 80}, "fences": [FENCE], "is_inherited": False}
    hub = Hub(places := Places(GUARD_FOLDER), settings, Path("key").read_text().strip())
    # A member that leaves makes the kernel forget its flows.
    for members in ([*replicas.values(), "10.199.3.3"], [*replicas.values()]):
        network_map = {
            "node": nodes[own],
            "replicas": [{"fence": FENCE, "address": replicas[own]}],
            "networks": {"shop": {"members": members, "names": {"peer": "10.199.9.9"}}},
            "services": [{"address": "10.199.9.9", "targets": [replicas[other]]}],
            "published": [port | {"targets": [{"address": replicas[own], "port": 80}]}],
            "peers": [peer],
            "lost": [],
            "routed": [],
            "ingresses": [],
            "faults": [],
        }
        outcome = hub.apply({"map": network_map, "needed": {}}, {FENCE: None}, is_check=True)
        assert (outcome.faults, outcome.refusals) == ({}, {}), outcome
    print(places.namespace(FENCE))


if __name__ == "__main__":
    if sys.argv[1:]:
        make(int(sys.argv[1]), sys.argv[2])
    else:
        remove_network(GUARD_FOLDER)
