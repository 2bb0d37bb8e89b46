"""Determines which server URLs an ingress polls for its routes."""

import re
from collections.abc import Iterable, Sequence

from zlayer_native.api.messages import parsing
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, split
from zlayer_native.model.services.route import SERVERS_HEADER

#: Maximum number of URLs that an ingress may list, and that are sent back to it.
_URLS_MAX = 256
_URL = re.compile(r"https?://(?:\[([^]]+)\]|([^:/\[]+))\S*")


def listed_urls(header: str) -> list[str]:
    """Return the URLs in an ingress's file, which it sends with each poll."""
    urls = [url for url in header.split(",") if url != "*"]
    if not urls or not all(map(_URL.fullmatch, urls)):
        raise parsing.invalid_field(SERVERS_HEADER, "expected URLs, separated by commas")
    return urls[:_URLS_MAX]


def current_urls(
    listed: Sequence[str], addresses: Iterable[str], origins: Sequence[str]
) -> list[str]:
    """Return the servers' URLs for an ingress. They must not vary by server, or Traefik reloads.

    Args:
        listed: the URLs in the ingress's file.
        addresses: the addresses of the servers' APIs.
        origins: the servers' URLs as seen from a server's own machine.
    """
    if all((match := _URL.match(url)) and is_loopback(match[1] or match[2]) for url in listed):
        return sorted(origins)[:_URLS_MAX]
    hosts = {address: split(address)[0] for address in addresses if address}
    remote = (
        address for address, host in hosts.items() if not (is_loopback(host) or is_wildcard(host))
    )
    return sorted(f"https://{address}" for address in remote)[:_URLS_MAX]
