"""Network addresses as `host:port` text in one normal form: equal addresses are equal text."""

import re
lazy import ipaddress

#: A DNS label; the underscore is there because container networks put it into service names.
_LABEL = re.compile(r"[a-z0-9_](?:[-a-z0-9_]{0,61}[a-z0-9_])?")
_PORT = re.compile(r"[0-9]{1,5}")
_HOST_CHARACTERS_MAX = 253  # RFC 1035
_TEXT_CHARACTERS_MAX = 300  # Enough for a host, a port, brackets and a scheme.

#: Descriptions of the expected formats, for messages.
EXPECTED_DIAL = "host:port, such as 10.0.0.1:3670 or [fd00::1]:3670"
EXPECTED_BIND = "host:port to listen on, such as 127.0.0.1:3669 or [::]:3669"
EXPECTED_SERVER = "host:port or https://host:port"
EXPECTED_HOST = "a host without a port, such as zlayer.example.org or 10.0.0.1"
EXPECTED_IP = "an IP address of this machine, such as 10.0.0.5 or fd00::5"
EXPECTED_IP_BIND = "ip:port to listen on, such as 10.0.0.1:53 or [::1]:3653"


def parse_bind(text: str) -> str:
    """Parse an address to listen on: any host, also a wildcard; port 0 takes a free one.

    Raises:
        ValueError: not such an address; the message says why.
    """
    host, port = _split(text)
    return _join_host_port(host, port)


def parse_dial(text: str) -> str:
    """Parse an address that others can dial: no wildcard host, no port 0.

    Raises:
        ValueError: not such an address; the message says why.
    """
    host, port = _split(text)
    if is_wildcard(host):
        raise ValueError(f"{host} can't be reached from another machine")
    if port == 0:
        raise ValueError("port 0 is not a valid port to connect to")
    return _join_host_port(host, port)


def parse_server(text: str) -> str:
    """Parse a server's address: as `parse_dial`, with `https://` or, for old files, `http://`.

    Raises:
        ValueError: not such an address; the message says why.
    """
    bare = re.sub(r"\Ahttps?://", "", text, count=1, flags=re.IGNORECASE)
    if bare != text:
        bare = bare.removesuffix("/")
    if "://" in bare:
        raise ValueError("the only supported scheme is https")
    return parse_dial(bare)


def parse_host(text: str) -> str:
    """Parse a name or an IP address without a port; IPv6 is in brackets.

    Raises:
        ValueError: not such a host; the message says why.
    """
    if ":" in text and _PORT.fullmatch(text.rpartition(":")[2]) and _ip(text) is None:
        raise ValueError("it must not include a port")
    return _join_host_port(_normal_host(text), 0).removesuffix(":0")


def parse_ip(text: str) -> str:
    """Parse an IP address that others can dial; the result has no brackets.

    Raises:
        ValueError: not such an address; the message says why.
    """
    address = _ip(text[1:-1] if text.startswith("[") and text.endswith("]") else text)
    if address is None or "%" in text:
        has_port = _PORT.fullmatch(text.rpartition(":")[2]) and ":" in text
        raise ValueError("it must not include a port" if has_port else "not an IP address")
    address = getattr(address, "ipv4_mapped", None) or address
    if address.is_unspecified or address.is_multicast:
        raise ValueError(f"{address} can't be reached from another machine")
    return str(address)


def parse_ip_bind(text: str) -> str:
    """Parse a listen address that is advertised to others: an IP address and a fixed port.

    Raises:
        ValueError: not such an address; the message says why.
    """
    host, port = _split(text)
    if _ip(host) is None:
        raise ValueError("the host is not an IP address")
    if port == 0:
        raise ValueError("port 0 is not a valid port to connect to")
    return _join_host_port(host, port)


def split(address: str) -> tuple[str, int]:
    """Return host (without brackets) and port of a normal-form address."""
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


def is_wildcard(host: str) -> bool:
    """Whether the host means every interface."""
    address = _ip(host)
    return address is not None and address.is_unspecified


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach the host."""
    address = _ip(host)
    return host == "localhost" if address is None else address.is_loopback


def covers(listening: str, address: str) -> bool:
    """Whether a socket on `listening` receives connections to `address`; no name is resolved."""
    bound, bound_port = split(listening)
    host, port = split(address)
    is_same = bound == host or {bound, host} == {"localhost", "127.0.0.1"}
    return bound_port == port and (
        is_same or (is_wildcard(bound) and (":" in bound or ":" not in host))
    )


def _ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None


def _join_host_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _split(text: str) -> tuple[str, int]:
    if len(text) > _TEXT_CHARACTERS_MAX:
        raise ValueError("too long for an address")
    if "@" in text:
        raise ValueError("an address can't contain a user name")
    host, colon, port = text.rpartition(":")
    if not colon or text.endswith("]") or not host:
        raise ValueError("the host is missing" if text.startswith(":") else "the port is missing")
    if not (_PORT.fullmatch(port) and port.isascii()) or int(port) > 65_535:
        raise ValueError("the port is not a number in 0..65535")
    return _normal_host(host), int(port)


def _normal_host(host: str) -> str:
    if host.startswith("[") and host.endswith("]"):
        try:
            address = ipaddress.IPv6Address(host[1:-1])
        except ValueError:
            raise ValueError("the text in brackets is not an IPv6 address") from None
        if address.scope_id is not None:
            raise ValueError("an IPv6 zone is valid on one machine only")
        return str(address)
    if ":" in host:
        raise ValueError("an IPv6 address needs brackets")
    name = host.lower()
    if name.rpartition(".")[2].isdigit():
        try:
            return str(ipaddress.IPv4Address(name))
        except ValueError:
            raise ValueError("not an IPv4 address") from None
    if len(name) > _HOST_CHARACTERS_MAX or not all(map(_LABEL.fullmatch, name.split("."))):
        raise ValueError("not a host name")
    return name
