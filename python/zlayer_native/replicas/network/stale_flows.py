"""Ends the hub's flows that lead to a replica that is gone, lost or no longer a target."""

from collections.abc import Collection, Mapping

from zlayer_native.replicas.network import conntrack, kernel
from zlayer_native.replicas.network.pings import MISSES_MAX
from zlayer_native.replicas.network.places import Places
from zlayer_native.replicas.network.resets import reset_connections
from zlayer_native.replicas.network.rules import RESET_MARK, flows_of, stale_udp_flows
lazy from zlayer_native.model.generated.network_map import NetworkMap


class StaleFlows:
    """Collects the flows that changes of the map make stale, until the new rules are loaded."""

    def __init__(self, places: Places) -> None:
        self._places = places
        #: The connections to these addresses must end, and those from `_clients`.
        self._servers: set[str] = set()
        self._clients: set[str] = set()
        self._marks: set[tuple[int, int]] = set()
        #: The lost replicas whose tunnels were silent at the last look.
        self._silent: set[str] = set()
        #: Whether the hub may still track connections that were reset.
        self._has_resets = True

    def note_map_change(
        self, before: NetworkMap, after: NetworkMap, *, gone: Collection[str]
    ) -> None:
        """Note a change of the map. `gone` are addresses that have left it and do not linger."""
        dead = {*gone, *_rebooted(before, after)}
        self._clients |= dead
        self._servers |= dead | ({*after["lost"]} - {*before["lost"]})
        self._marks.update(stale_udp_flows(before, after))

    def note_silence(self, network_map: NetworkMap, unanswered: Mapping[str, int]) -> None:
        """Note the connections from lost replicas whose nodes have stopped answering pings.

        An expired lease is not enough, since a client keeps working while only its daemon is down.
        """
        silent = {
            address
            for peer in network_map["peers"]
            if unanswered.get(peer["node"]["hub"], 0) >= MISSES_MAX
            for address in peer["replicas"]
        } & {*network_map["lost"]}
        self._clients |= silent - self._silent
        self._silent = silent

    def end(self, network_map: NetworkMap, *, is_check: bool) -> None:
        """End the flows that were noted. Blocks."""
        if is_check and self._has_resets:
            self._forget([(RESET_MARK, RESET_MARK)])
            self._has_resets = False
        if self._servers or self._clients:
            reset_connections(
                self._places, network_map, servers=self._servers, clients=self._clients
            )
            self._has_resets = True
        self._forget([*self._marks, *flows_of(self._servers)])
        self._servers, self._clients, self._marks = set(), set(), set()

    def _forget(self, marks: Collection[tuple[int, int]]) -> None:
        if marks:
            with kernel.inside(self._places.hub):
                conntrack.forget_marked(marks)


def _rebooted(before: NetworkMap, after: NetworkMap) -> set[str]:
    """Return the former addresses of the peers that have a new key, which each boot generates."""
    keys = {peer["node"]["hub"]: peer["key"] for peer in after["peers"]}
    return {
        address
        for peer in before["peers"]
        if keys.get(peer["node"]["hub"], peer["key"]) != peer["key"]
        for address in (peer["node"]["host"], *peer["replicas"])
    }
