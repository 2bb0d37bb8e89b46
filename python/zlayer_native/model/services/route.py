"""`route` of the service file: the requests that a proxy sends to a service."""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import BeforeValidator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.validation.fields import Name
from zlayer_native.model.workload.blocks import Block

#: Default of `stop.unready_first` with a route. Derived: the proxy polls each second, and a
#: change of the leader or a silent server may cost it three polls.
UNREADY_FIRST = "5s"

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


class Route(Block):
    """The requests that the ingress sends to a service.

    Attributes:
        host: a host name, or a list of them.
        path: this path and all below it; the longest matching path of a host wins.
        port: name of the port; can be omitted if the service has only one, or one named `http`.
    """

    host: Annotated[
        tuple[str, ...], BeforeValidator(_hosts, json_schema_input_type=str | list[str])
    ]
    path: Annotated[str, BeforeValidator(_path)] = "/"
    port: Name | None = None
