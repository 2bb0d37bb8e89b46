"""Checks of a `Worker`'s arguments by the configuration's rules, without pydantic."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from zlayer_native.enrollment.settings import enrollment_settings
from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.addresses import (
    EXPECTED_IP,
    parse_ip,
)
from zlayer_native.model.scalars.labels import (
    KEY_EXPECTED,
    LABELS_MAX,
    RESERVED_PREFIX,
    VALUE_EXPECTED,
    is_label_key,
    is_label_value,
    is_reserved,
)
from zlayer_native.node.worker.agent import Settings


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
    _check_labels(labels, problems)
    if len(ports) != 2 or not 1024 <= ports[0] <= ports[1] <= 65_535:
        problems.append(f"ports: {ports!r}: expected the first and the last, in 1024..65535")
    enrollment = enrollment_settings(
        "worker",
        servers=servers,
        token_file=token_file,
        token=token,
        name=name,
        identity_dir=identity_dir,
        data_dir=data_dir,
        enrol_secs=enrol_secs,
        other_problems=problems,
    )
    return Settings(**vars(enrollment), labels=dict(labels), leave_secs=leave_secs)


def parse_advertise(address: str | None) -> str | None:
    """Return a worker's advertised address in normal form.

    Raises:
        ConfigError: it is not an IP address that others can dial.
    """
    try:
        return None if address is None else parse_ip(address)
    except ValueError as error:
        raise ConfigError(f"advertise: {address!r}: {error}: expected {EXPECTED_IP}") from None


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
