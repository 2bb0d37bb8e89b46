"""Finds the proxy for a URL from `https_proxy`, `no_proxy` and related variables."""

import ipaddress
import os
from urllib.parse import urlsplit
lazy import urllib.request


def find_proxy(url: str) -> str | None:
    """Return the URL of the proxy for `http(s)://host:port`; None to connect directly.

    Entries of `no_proxy` are names (including their subdomains), addresses, or networks such as
    `10.0.0.0/8` or `fd00::/8`, each with an optional `:port`; or `*`. Any other entry matches
    nothing.
    """
    if not any(name.lower().endswith("_proxy") for name in os.environ):
        return None
    parts = urlsplit(url)
    host, port = (parts.hostname or "").lower(), parts.port
    proxies = urllib.request.getproxies_environment()
    proxy = proxies.get(parts.scheme) or proxies.get("all")
    entries = proxies.get("no", "").replace(",", " ").split()
    if not proxy or any(_matches(entry.lower(), host, port) for entry in entries):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _matches(entry: str, host: str, port: int | None) -> bool:
    if entry == "*":
        return True
    try:
        network = ipaddress.ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        name, colon, digits = entry.rpartition(":")
        if colon and digits.isdigit():
            return int(digits) == port and _matches(name, host, port)
        name = entry.removeprefix("*").removeprefix(".")
        return bool(name) and (host == name or host.endswith(f".{name}"))
    try:
        return ipaddress.ip_address(host) in network
    except ValueError:
        return False
