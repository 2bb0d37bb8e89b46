"""Writes /etc/hosts and /etc/resolv.conf for a replica in a private network."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from zlayer_native.replicas.network.places import NODE_NAME

if TYPE_CHECKING:
    from zlayer_native.model.generated.network_map import NetworkMap

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,252}")
#: The stub resolver of systemd-resolved answers only its own machine, so replicas use its upstream
#: servers, which the file `_BEHIND_STUB` lists.
_STUB, _BEHIND_STUB = "127.0.0.53", "/run/systemd/resolve/resolv.conf"


def hosts_text(network_map: NetworkMap, address: str, host: str, needed: Mapping[str, str]) -> str:
    """Return /etc/hosts for the replica with this `address`.

    `host` is its node's private address, and `needed` has its needs outside its networks.
    """
    names: dict[str, str] = {}
    for line in _read("/etc/hosts").splitlines():
        ip, *listed = line.partition("#")[0].split() or [""]
        if ":" not in ip and not ip.startswith("127."):
            names = dict.fromkeys(map(str.lower, listed), ip) | names
    # Programs look up the machine's name to find an address that they can listen on.
    sources = [{NODE_NAME: host, os.uname().nodename: address}, needed]
    networks = network_map["networks"].values()
    sources += [network["names"] for network in networks if address in network["members"]]
    names |= {name.lower(): ip for source in sources for name, ip in source.items()}
    names.pop("localhost", None)
    lines = (f"{ip} {name}\n" for name, ip in names.items() if _NAME.fullmatch(name))
    return "".join(["127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n", *lines])


def resolver_text(host: str) -> tuple[str, str | None]:
    """Return the replicas' resolv.conf, and the loopback name server that `host` forwards to."""
    text = _read("/etc/resolv.conf")
    if _servers(text) == [_STUB]:
        text = _read(_BEHIND_STUB) or text
    servers = _servers(text) or ["127.0.0.1"]
    local = next((server for server in servers if server.startswith("127.")), None)
    reached = dict.fromkeys(host if server.startswith("127.") else server for server in servers)
    others = re.findall(r"(?m)^(?:search|domain|options)\b.*", text)
    return "\n".join([*(f"nameserver {server}" for server in reached), *others, ""]), local


def rewrite(file: Path, text: str) -> None:
    """Overwrite a file in place, since containers have it mounted.

    Shorter text is padded with newlines instead of truncating, so a reader never sees an empty
    file.
    """
    with os.fdopen(os.open(file, os.O_RDWR | os.O_CREAT, 0o644), "r+b", buffering=0) as opened:
        before = opened.readall()
        if (after := text.encode().ljust(len(before), b"\n")) != before:
            os.fchmod(opened.fileno(), 0o644)
            os.pwrite(opened.fileno(), after, 0)


def _servers(text: str) -> list[str]:
    """Return the IPv4 name servers. Replicas have no IPv6."""
    return re.findall(r"(?m)^nameserver[ \t]+(\d+\.\d+\.\d+\.\d+)", text)


def _read(path: str) -> str:
    with contextlib.suppress(FileNotFoundError):
        return Path(path).read_text("utf-8", "replace")
    return ""
