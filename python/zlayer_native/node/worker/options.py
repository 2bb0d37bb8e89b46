"""Checks of a `Worker`'s arguments by the configuration's rules, without pydantic."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.addresses import (
    EXPECTED_IP,
    EXPECTED_SERVER,
    parse_ip,
    parse_server,
)
from zlayer_native.model.scalars.labels import (
    KEY_EXPECTED,
    LABELS_MAX,
    NAME_EXPECTED,
    RESERVED_PREFIX,
    VALUE_EXPECTED,
    is_label_key,
    is_label_value,
    is_name,
    is_reserved,
)
from zlayer_native.node.worker.agent import Settings
from zlayer_native.node.worker.token_source import TokenSource
from zlayer_native.system.files.data_dir import default_data_dir


def settings_of(
    *,
    servers: Sequence[str],
    token_file: Path | str | None,
    token: str | None,
    labels: Mapping[str, str],
    name: str | None,
    identity_dir: Path | str | None,
    data_dir: Path | str | None,
    enrol_secs: float | None,
    leave_secs: float,
    ports: tuple[int, int],
) -> Settings:
    """Return settings with every default filled in.

    Raises:
        ConfigError: with a line for each problem.
    """
    problems: list[str] = []
    addresses = _servers(servers, problems)
    if token is not None and token_file is not None:
        problems.append("token and token_file: expected one of the two")
    if name is not None and not is_name(name):
        problems.append(f"name: {name!r}: expected {NAME_EXPECTED}")
    _check_labels(labels, problems)
    if len(ports) != 2 or not 1024 <= ports[0] <= ports[1] <= 65_535:
        problems.append(f"ports: {ports!r}: expected the first and the last, in 1024..65535")
    if problems:
        raise ConfigError("; ".join(problems), problems=problems)
    data = default_data_dir() if data_dir is None else Path(data_dir)
    return Settings(
        servers=addresses,
        identity_dir=data / "worker" / "identity" if identity_dir is None else Path(identity_dir),
        data_dir=data,
        name=name,
        labels=dict(labels),
        token=TokenSource(file=None if token_file is None else Path(token_file), line=token),
        enrol_secs=enrol_secs,
        leave_secs=leave_secs,
    )


def parse_advertise(address: str | None) -> str | None:
    """Return a worker's advertised address in normal form.

    Raises:
        ConfigError: it is not an IP address that others can dial.
    """
    try:
        return None if address is None else parse_ip(address)
    except ValueError as error:
        raise ConfigError(f"advertise: {address!r}: {error}: expected {EXPECTED_IP}") from None


def _servers(servers: Sequence[str], problems: list[str]) -> tuple[str, ...]:
    if isinstance(servers, str):
        problems.append(
            f"servers: {servers!r} is a single string: expected a list of {EXPECTED_SERVER}"
        )
        return ()
    if not servers:
        problems.append(f"servers: the list is empty; expected {EXPECTED_SERVER}")
    addresses: list[str] = []
    for server in servers:
        try:
            addresses.append(parse_server(server))
        except ValueError as error:
            problems.append(f"servers: {server!r}: {error}: expected {EXPECTED_SERVER}")
    return tuple(dict.fromkeys(addresses))


def _check_labels(labels: Mapping[str, str], problems: list[str]) -> None:
    if len(labels) > LABELS_MAX:
        problems.append(f"labels: {len(labels)} of them: expected at most {LABELS_MAX}")
    for key, value in labels.items():
        if is_reserved(key):
            problems.append(f"labels: {key!r}: {RESERVED_PREFIX} is reserved for the cluster")
        elif not is_label_key(key):
            problems.append(f"labels: {key!r}={value!r}: expected a key of {KEY_EXPECTED}")
        elif not isinstance(value, str) or not is_label_value(value):
            problems.append(f"labels: {key!r}={value!r}: expected a value of {VALUE_EXPECTED}")
