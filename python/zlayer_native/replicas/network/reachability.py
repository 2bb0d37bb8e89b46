"""What follows from unanswered pings: the node's report, and the targets that it avoids.

Peers are named by the addresses of their hubs. `unanswered` has the missed checks of each peer that
is not known to answer.
"""

from collections.abc import Collection, Mapping

from zlayer_native.replicas.network.pings import MISSES_MAX
lazy from zlayer_native.model.generated.network_map import NetworkMap, ServiceAddress
lazy from zlayer_native.model.generated.session import NetworkReport

#: Missed checks after which a peer gets no new connections. A mistake costs little here, so this
#: comes before the tunnel counts as dead.
AVOID_AFTER_MISSES = 2


def network_report(network_map: NetworkMap, unanswered: Mapping[str, int]) -> NetworkReport | None:
    """Return the report on a loaded map; None if the map is empty."""
    if (newest_fence := network_map.get("newest_fence")) is None:
        return None
    unconfirmed: list[int] = []
    silent = [*network_map.get("no_tunnel", ())]
    for peer in network_map["peers"]:
        misses = unanswered.get(peer["node"]["hub"])
        if misses is not None and (node_id := peer.get("id")):
            (silent if misses >= MISSES_MAX else unconfirmed).append(node_id)
    return {"newest_fence": newest_fence, "unconfirmed": unconfirmed, "silent": silent}


def peers_to_avoid(avoided: Collection[str], unanswered: Mapping[str, int]) -> set[str]:
    """Return the peers that get no new connections. A peer stays `avoided` until it answers."""
    return {
        hub for hub, misses in unanswered.items() if misses >= AVOID_AFTER_MISSES or hub in avoided
    }


def without_targets_on(avoided: Collection[str], network_map: NetworkMap) -> NetworkMap:
    """Return the map without the targets on these peers, for each service that has others."""
    peers = (peer for peer in network_map["peers"] if peer["node"]["hub"] in avoided)
    cut_off = {address for peer in peers for address in peer["replicas"]}

    def redirected(service: ServiceAddress) -> ServiceAddress:
        for candidates in (service["targets"], service.get("standby", ())):
            if targets := [address for address in candidates if address not in cut_off]:
                return {**service, "targets": targets}
        return service

    return {**network_map, "services": [*map(redirected, network_map["services"])]}
