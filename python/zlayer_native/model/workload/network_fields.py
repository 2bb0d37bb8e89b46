"""Types of the keys `network`, `aliases`, `hostname` and `publish`. Lists get a fixed order."""

from typing import Annotated

from pydantic import AfterValidator, BeforeValidator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.validation.fields import Name
from zlayer_native.model.workload.network import (
    ALIASES_MAX,
    NETWORKS_MAX,
    PUBLISHED_MAX,
    format_published,
    parse_published,
)

#: Default of `stop.unready_first` in a network: time for all nodes to learn the endpoints.
NETWORK_UNREADY_FIRST = "2s"

_PUBLISH_EXPECTED = (
    '"[[ADDRESS:]NODE_PORT:]PORT[/udp]", such as "8080:80", "127.0.0.1:9000:9000" or "7000-7009"'
)


def _as_list(value: object) -> object:
    return [value] if isinstance(value, str | int) else value


def _network_name(name: str) -> str:
    if name in ("host", "none"):
        reason = f"this would be a private network that is named {name}"
        raise field_error(reason, "another name; for the node's own network, leave the key out")
    return _not_localhost(name)


def _not_localhost(name: str) -> str:
    if name.lower() == "localhost":
        raise field_error("localhost is the replica itself", "another name")
    return name


def _distinct(count_max: int) -> AfterValidator:
    def check(names: tuple[str, ...]) -> tuple[str, ...]:
        if len(names) > count_max:
            raise field_error(f"got {len(names)} names", f"at most {count_max}")
        folded = [name.lower() for name in names]
        for name in names:
            if folded.count(name.lower()) > 1:
                raise field_error(f"{name} is listed twice", "each name once")
        return tuple(sorted(names))

    return AfterValidator(check)


def _published_item(value: object) -> str:
    is_port = type(value) is int and 0 <= value < 100_000
    if not (is_port or isinstance(value, str)):
        raise field_error(f"got {shown(value)}", _PUBLISH_EXPECTED)
    try:
        mappings = parse_published(str(value))
    except ValueError as error:
        raise field_error(f"{error}: {shown(value)}", _PUBLISH_EXPECTED) from None
    _check_count(len(mappings))
    return str(value)


def _check_count(count: int) -> None:
    if count > PUBLISHED_MAX:
        expected = f"at most {PUBLISHED_MAX}; without network, a service has all ports of its node"
        raise field_error(f"got {count} ports", expected)


def _published(texts: tuple[str, ...]) -> tuple[str, ...]:
    mappings = [mapping for text in texts for mapping in parse_published(text)]
    _check_count(len(mappings))
    ports = [f"{mapping.port}/{mapping.protocol}" for mapping in mappings]
    for port in ports:
        if ports.count(port) > 1:
            expected = "each port of the node once, on one address or on all"
            raise field_error(f"port {port} is published twice", expected)
    return tuple(format_published(mappings))


_NAME_OR_LIST = BeforeValidator(_as_list, json_schema_input_type=str | list[str])

Networks = Annotated[
    tuple[Annotated[Name, AfterValidator(_network_name)], ...],
    _distinct(NETWORKS_MAX),
    _NAME_OR_LIST,
]
Hostname = Annotated[Name, AfterValidator(_not_localhost)]
Aliases = Annotated[
    tuple[Hostname, ...],
    _distinct(ALIASES_MAX),
    _NAME_OR_LIST,
]
Published = Annotated[
    tuple[Annotated[str, BeforeValidator(_published_item)], ...],
    AfterValidator(_published),
    BeforeValidator(_as_list, json_schema_input_type=str | int | list[str | int]),
]
