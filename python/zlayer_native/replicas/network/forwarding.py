"""Turns on forwarding for the host's links, and tells our changes from those of other programs.

The kernel forwards a reply to the hub only if the link on which it arrives has forwarding on. Any
value but 0 turns it on, and we write 2. Docker, libvirt and administrators write 1, to one link or
through `ip_forward` to all, and thereby take the link over.
"""

from __future__ import annotations

import contextlib
import json
import socket
from typing import NamedTuple

from zlayer_native.replicas.network import kernel
from zlayer_native.replicas.network.places import PREFIX, Places
from zlayer_native.system.files.state_files import read_state

_OFF, _ON, _ON_FOR_US = "0", "1", "2"
#: No link has this name. It tells our list of links from that of 0.4.0, which wrote 1 to them.
_MARKED = "/marked"


class HostLinks(NamedTuple):
    """The host's links that are not ours, by index.

    Attributes:
        present: all of them.
        borrowed: those that would not forward without us.
    """

    present: list[int]
    borrowed: list[int]


class Forwarding:
    """One daemon's use of the host's forwarding settings."""

    def __init__(self, places: Places) -> None:
        self._link = places.name
        #: Lists the borrowed links for 0.4.0, in case that release takes over again.
        self._record = places.folder / "forwarding.json"

    def survey(self) -> HostLinks:
        """Return the host's links as they are now."""
        recorded = self._adopt_record()
        links = _other_links()
        borrowed = {index: name for index, name in links if _read(name) in (_OFF, _ON_FOR_US)}
        if (names := [_MARKED, *borrowed.values()]) != recorded:
            self._record.write_text(json.dumps(names))
        return HostLinks([index for index, _ in links], [*borrowed])

    def turn_on(self, links: HostLinks) -> None:
        """Turn forwarding on for our link and the borrowed ones."""
        _replace(self._link, _OFF, _ON)
        for index, name in _other_links():
            if index in links.borrowed:
                _replace(name, _OFF, _ON_FOR_US)

    def restore(self) -> None:
        """Turn forwarding off for the borrowed links, unless another daemon still needs them."""
        self._adopt_record()
        if not any(name.startswith(PREFIX) for name in kernel.links() - {self._link}):
            for _, name in _other_links():
                _replace(name, _ON_FOR_US, _OFF)
        self._record.unlink(missing_ok=True)

    def _adopt_record(self) -> list[str]:
        """Return the recorded links, and mark them as ours if 0.4.0 has borrowed them."""
        recorded: list[str] = read_state(self._record, list[str]) or []
        if _MARKED not in recorded and _read("all") == _OFF:
            for name in recorded:
                _replace(name, _ON, _ON_FOR_US)
        return recorded


def _other_links() -> list[tuple[int, str]]:
    links = sorted(socket.if_nameindex())
    return [(index, name) for index, name in links if name != "lo" and not name.startswith(PREFIX)]


def _read(link: str) -> str | None:
    try:
        return kernel.sysctl(f"ipv4/conf/{link}/forwarding").read_text().strip()
    except FileNotFoundError:  # The link has just disappeared, or has no IPv4.
        return None


def _replace(link: str, old: str, new: str) -> None:
    if _read(link) == old:
        with contextlib.suppress(FileNotFoundError):
            kernel.sysctl(f"ipv4/conf/{link}/forwarding").write_text(new)
