"""The hub's WireGuard link to other nodes.

The link is created on the host and then moved, so its UDP socket stays on the host. All calls
block.
"""

import contextlib
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from zlayer_native.replicas.network import kernel
from zlayer_native.replicas.network.pings import MISSES_MAX, Pings
from zlayer_native.replicas.network.places import Places
from zlayer_native.replicas.network.support import find_program, run
from zlayer_native.replicas.settings import NetworkSettings
from zlayer_native.system.files import presence
lazy from zlayer_native.model.generated.network_map import TunnelPeer

#: IP_MTU and IPV6_MTU, from linux/in.h and linux/in6.h.
_PATH_MTU_OPTION = {
    socket.AF_INET: (socket.IPPROTO_IP, 14),
    socket.AF_INET6: (socket.IPPROTO_IPV6, 24),
}
#: WireGuard adds these headers to a packet, after padding it to a multiple of `_PADDING_BYTES`.
_OVERHEAD_BYTES = {socket.AF_INET: 60, socket.AF_INET6: 80}
_PADDING_BYTES, _MTU_MIN = 16, 576
#: Seconds that wireguard-go gets to start, and to end.
_START_SECS, _END_SECS = 30, 2


class Tunnel:
    """The WireGuard link. It is created for the first peer, and outlives this process."""

    def __init__(self, places: Places, settings: NetworkSettings, private_key: str) -> None:
        self._places, self._link = places, places.tunnel
        self._settings, self._private_key = settings, private_key
        self._configuration = ""
        #: The endpoint that each peer was last given, by its key.
        self._endpoints: dict[str, str] = {}
        self._mtu = 0
        self._pings = Pings(places)

    def adopt(self, peers: Sequence[TunnelPeer]) -> None:
        """Note which of an earlier process's peers the link already has."""
        with contextlib.suppress(OSError), kernel.inside(self._places.hub):
            keys = {*run("wg", "show", self._link, "peers").split()} if peers else ()
            self._endpoints = {
                peer["key"]: peer["endpoint"] for peer in peers if peer["key"] in keys
            }

    def set_peers(self, peers: Sequence[TunnelPeer], addresses: str) -> None:
        """Configure exactly these peers; `addresses` is the range that is routed to them."""
        with kernel.inside(self._places.hub):
            exists = self._link in kernel.links()
        if not exists:
            if not peers:
                return
            self._make()
        configuration = "\n".join(self._lines(peers, {}))
        mtu = min((_mtu_for(peer, self._settings.mtu) for peer in peers), default=self._mtu)
        with kernel.inside(self._places.hub):
            if configuration != self._configuration:
                changes = "\n".join(self._lines(peers, self._endpoints))
                run("wg", "syncconf", self._link, "/dev/stdin", text=changes)
                self._configuration = configuration
                self._endpoints = {peer["key"]: peer["endpoint"] for peer in peers}
            if mtu != self._mtu:
                kernel.ip(
                    f"link set {self._link} mtu {mtu} up",
                    f"route replace {addresses} dev {self._link}",
                )
                self._mtu = mtu

    def ping(self, peers: Sequence[TunnelPeer], *, is_check: bool) -> dict[str, int]:
        """Exchange pings of the maximum size, and return `Pings.unanswered`."""
        self._pings.exchange(peers, self._mtu, is_check=is_check)
        return self._pings.unanswered

    def faults(self, peers: Sequence[TunnelPeer]) -> dict[int, str]:
        """Return a fault, by fence, for each replica that relies on an unresponsive peer."""
        unanswered = self._pings.unanswered
        return {
            fence: f"the tunnel to {peer['name']} carries nothing: allow UDP to {peer['endpoint']}"
            " and back, or lower services.network.mtu"
            for peer in peers
            if unanswered.get(peer["node"]["hub"], 0) >= MISSES_MAX
            for fence in peer["fences"]
        }

    def close(self) -> None:
        """Forget the link's state, and leave the link in place."""
        self._pings.close()
        self._configuration, self._endpoints, self._mtu = "", {}, 0

    def clear_remains(self) -> None:
        """Remove a half-made WireGuard link from the host, and wait for wireguard-go to exit.

        Call this only when the hub has no such link.
        """
        self.close()
        if self._link in kernel.links():
            kernel.ip(f"link delete {self._link}")
        control = Path(f"/run/wireguard/{self._link}.sock")
        deadline = time.monotonic() + _END_SECS
        while presence.exists(control) and time.monotonic() < deadline:
            time.sleep(0.02)
        control.unlink(missing_ok=True)  # This also makes it exit.

    def _make(self) -> None:
        self.clear_remains()
        with socket.socket(type=socket.SOCK_DGRAM) as trial:
            try:
                trial.bind(("", self._settings.port))
            except OSError as error:
                reason = f"UDP port {self._settings.port}: {error.strerror}"
                raise OSError(f"{reason}: set another services.network.port on this node") from None
        try:
            kernel.ip(f"link add {self._link} type wireguard")
        except OSError:
            self._start_in_user_space()
        kernel.ip(f"link set {self._link} netns {self._places.name}")

    def _start_in_user_space(self) -> None:
        if (program := find_program("wireguard-go")) is None:
            raise OSError("this kernel has no WireGuard: install wireguard-go")
        null = subprocess.DEVNULL
        try:
            # It forks into the background, and exits when its link is deleted.
            subprocess.run(  # noqa: S603 - no shell
                [program, self._link],
                stdin=null,
                stdout=null,
                stderr=null,
                cwd="/",
                env={},
                timeout=_START_SECS,
                check=True,
                start_new_session=True,
            )
        except subprocess.SubprocessError:
            raise OSError("wireguard-go does not start: it needs /dev/net/tun") from None
        # Wait until it answers: until then, its link must stay on the host.
        run("wg", "show", self._link)

    def _lines(self, peers: Sequence[TunnelPeer], given: Mapping[str, str]) -> Iterator[str]:
        """Yield the configuration, without the endpoints that WireGuard was already `given`.

        WireGuard learns where a peer behind NAT really is, and must not be told otherwise again.
        """
        yield f"[Interface]\nPrivateKey = {self._private_key}\nListenPort = {self._settings.port}"
        for peer in peers:
            allowed = ", ".join([peer["node"]["host"], peer["node"]["hub"], *peer["replicas"]])
            yield f"[Peer]\nPublicKey = {peer['key']}"
            if given.get(peer["key"]) != peer["endpoint"]:
                yield f"Endpoint = {peer['endpoint']}"
            yield f"AllowedIPs = {allowed}\nPersistentKeepalive = 25"


def _mtu_for(peer: TunnelPeer, limit: int) -> int:
    """Return the largest packet, up to `limit`, that the host sends to a peer without fragments."""
    host, _, port = peer["endpoint"].rpartition(":")
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as route:
            route.connect((host.strip("[]"), int(port)))  # This sends nothing.
            room = route.getsockopt(*_PATH_MTU_OPTION[family]) - _OVERHEAD_BYTES[family]
    except OSError:
        return limit
    return limit if room >= limit else max(room - room % _PADDING_BYTES, _MTU_MIN)
