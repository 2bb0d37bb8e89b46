"""`route` of the service file: the requests that a proxy sends to a service."""

import re
from typing import Annotated

from pydantic import BeforeValidator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.validation.fields import Name
from zlayer_native.model.workload.blocks import Block

#: Default of `stop.unready_first` with a route. The proxy polls every second, and a leader change
#: or a silent server may cost it three polls.
UNREADY_FIRST = "5s"

#: The Traefik provider that is assumed for a middleware name without `@PROVIDER`.
FILE_PROVIDER = "file"
#: The name of a middleware or of its provider.
MIDDLEWARE_WORD = r"[A-Za-z0-9._-]{1,126}"
#: The header in which a proxy that polls for routes lists the middlewares of its file provider.
MIDDLEWARES_HEADER = "Zlayer-Middlewares"
#: The header in which the ingress lists the URLs that it polls; `*` means those of all servers.
SERVERS_HEADER = "Zlayer-Servers"

_MIDDLEWARES_MAX = 16
_MIDDLEWARE = re.compile(f"{MIDDLEWARE_WORD}(@{MIDDLEWARE_WORD})?")
_HOST = re.compile(r"[A-Za-z0-9-]{1,63}(\.[A-Za-z0-9-]{1,63})*\.?")
_PATH = re.compile(r"(?=/)(/[A-Za-z0-9._~-]+)*/?")


def _hosts(value: object) -> tuple[str, ...]:
    hosts = []
    for host in value if isinstance(value, list | tuple) and value else [value]:
        if not isinstance(host, str) or not _HOST.fullmatch(host):
            expected = "an ASCII host name such as shop.example.com, without scheme, port or '*'"
            raise field_error(f"got {shown(host)}", expected)
        hosts.append(host.lower().removesuffix("."))
    return tuple(dict.fromkeys(hosts))


def _path(value: object) -> str:
    if not isinstance(value, str) or not _PATH.fullmatch(value):
        raise field_error(f"got {shown(value)}", "a path of letters, digits and -._~, such as /api")
    return str(value).removesuffix("/") or "/"


def _middlewares(value: object) -> tuple[str, ...]:
    names = value if isinstance(value, list | tuple) else [value]
    if len(names) > _MIDDLEWARES_MAX:
        raise field_error(f"got {len(names)}", f"at most {_MIDDLEWARES_MAX}")
    for name in names:
        if not isinstance(name, str) or not _MIDDLEWARE.fullmatch(name):
            expected = (
                "NAME or NAME@PROVIDER of a middleware that the ingress's operator has defined"
            )
            raise field_error(f"got {shown(name)}", expected)
        if name.lower().endswith("@internal"):
            expected = "one that the ingress's operator has defined"
            raise field_error(f"{name} is one of Traefik's own", expected)
    return tuple(dict.fromkeys(map(str, names)))


def with_provider(middleware: str) -> str:
    """Return a middleware as `NAME@PROVIDER`."""
    return middleware if "@" in middleware else f"{middleware}@{FILE_PROVIDER}"


class Route(Block):
    """The requests that the ingress sends to a service.

    Attributes:
        host: a host name, or a list of them.
        path: the route matches this path and all paths below it. If several routes of a host match
            a request, the longest path wins.
        port: name of the port; can be omitted if the service has only one, or one named `http`.
        middlewares: the middlewares that requests pass through, in order, such as a password or a
            redirect: `NAME` or `NAME@PROVIDER`, as the ingress's operator has defined them in
            Traefik.
    """

    host: Annotated[
        tuple[str, ...], BeforeValidator(_hosts, json_schema_input_type=str | list[str])
    ]
    path: Annotated[str, BeforeValidator(_path)] = "/"
    port: Name | None = None
    middlewares: Annotated[
        tuple[str, ...], BeforeValidator(_middlewares, json_schema_input_type=str | list[str])
    ] = ()
