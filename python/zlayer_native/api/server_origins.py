"""The web origins of the cluster's servers, so that the dashboard can fail over to another."""

import re
from collections.abc import Callable

from zlayer_native.model.generated.admin import Member, MembersView
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, split

#: Maximum number of other servers that a page learns of: enough for a large Raft cluster.
_OTHERS_MAX = 8

#: The addresses that a content security policy can express, which excludes IPv6.
_ADDRESS = re.compile(r"[a-z0-9.-]+:[0-9]{1,5}")


class ServerOrigins:
    """Origins at which a browser may reach the servers.

    Args:
        members: returns the servers, as this one knows them.
        own_id: id of this server.
        is_tls: whether this server's API has TLS on loopback, too.
    """

    def __init__(self, members: Callable[[], MembersView], own_id: int, *, is_tls: bool) -> None:
        self._members = members
        self._own_id = own_id
        self._is_tls = is_tls

    def others(self) -> list[str]:
        """Return the origins of some other servers."""
        origins = self._by_id()
        origins.pop(self._own_id, None)
        return list(origins.values())[:_OTHERS_MAX]

    def all(self) -> list[str]:
        """Return the origins of all servers that have one."""
        return list(self._by_id().values())

    def has(self, origin: str) -> bool:
        """Return whether a page of this origin came from a server of the cluster."""
        return _normalized(origin.lower()) in map(_normalized, self._by_id().values())

    def _by_id(self) -> dict[int, str]:
        origins = {member["id"]: self._origin(member) for member in self._members()["items"]}
        return {server_id: origin for server_id, origin in origins.items() if origin}

    def _origin(self, member: Member) -> str:
        address = member["api_addr"].lower()
        if not _ADDRESS.fullmatch(address) or is_wildcard(host := split(address)[0]):
            return ""
        if not is_loopback(host):
            return f"https://{address}".removesuffix(":443")
        if not is_loopback(split(member["raft_addr"])[0]):
            # That is another machine's loopback address; here the port belongs to something else.
            return ""
        # In mode `static` the API shares the port of the probes, which always has TLS.
        is_tls = self._is_tls or address == member["raft_addr"].lower()
        return f"{'https' if is_tls else 'http'}://{address}"


def _normalized(origin: str) -> str:
    return origin.replace("//localhost:", "//127.0.0.1:")
