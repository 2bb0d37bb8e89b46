"""A program that lists the links on which others have turned forwarding on, in an nftables set.

Our rule against routing skips those links. No rule can read the kernel's settings, and the daemon
may be down when they change, so this is a process of its own. It runs as
`python -I -S FILE NFT LINK`, so it can import only the standard library.
"""

import contextlib
import os
import socket
import sys

#: Values of a link's setting. Any but 0 turns forwarding on, and other programs write 1.
OFF, ON, ON_FOR_US = "0", "1", "2"
#: The name of the set, in the table that is named after our link.
ROUTING_SET = "routing"
#: From linux/socket.h and linux/rtnetlink.h: AF_NETLINK, and the bit of RTNLGRP_IPV4_NETCONF.
_AF_NETLINK, _SETTINGS_GROUP = 16, 1 << 23


def read_setting(link: str) -> str | None:
    """Return a link's forwarding setting; None if the link has disappeared, or has no IPv4."""
    try:
        # Importing pathlib would add to this program's memory.
        with open(f"/proc/sys/net/ipv4/conf/{link}/forwarding", "rb") as file:  # noqa: PTH123
            return file.read().decode().strip()
    except FileNotFoundError:
        return None


def _watch(nft: str, our_link: str) -> None:
    """Keep the set up to date, until our link is gone or no link forwards only for us."""
    listed = None
    with socket.socket(_AF_NETLINK, socket.SOCK_RAW) as changes:
        changes.bind((0, _SETTINGS_GROUP))
        while read_setting(our_link) is not None:
            links = socket.if_nameindex()
            settings = {index: read_setting(name) for index, name in links if name != our_link}
            routing = [str(index) for index, setting in settings.items() if setting == ON]
            if routing != listed and _replace_set(nft, our_link, routing):
                listed = routing
            if ON_FOR_US not in settings.values():
                return
            with contextlib.suppress(OSError):  # Lost notifications also mean a change.
                changes.recv(1)


def _replace_set(nft: str, table: str, elements: list[str]) -> bool:
    name = f"ip {table} {ROUTING_SET}"
    script = f"flush set {name}"
    if elements:
        script += f"; add element {name} {{ {', '.join(elements)} }}"
    _, status = os.waitpid(os.posix_spawn(nft, [nft, script], {}), 0)
    return status == 0


if __name__ == "__main__":
    _watch(*sys.argv[1:])
