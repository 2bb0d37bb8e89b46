"""What a worker or a client needs to enrol, checked without pydantic."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from zlayer_native.enrollment.token_source import TokenSource
from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.addresses import EXPECTED_SERVER, parse_server
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.system.files.data_dir import default_data_dir


@dataclass(frozen=True, kw_only=True)
class EnrollmentSettings:
    """Where and as whom a process enrols.

    Attributes:
        servers: `host:port` each; the other servers are learned from the cluster.
        identity_dir: folder of cert.pem, key.pem and ca.pem.
        data_dir: a folder on the disk whose usage is reported.
        name: name of the node or client; None uses the host name.
        token: bootstrap token, used while there is no identity, or one that expired long ago.
        enrol_secs: how long to retry an enrolment while servers can't be reached; None retries for
            ever.
    """

    servers: tuple[str, ...]
    identity_dir: Path
    data_dir: Path
    name: str | None = None
    token: TokenSource = field(default_factory=TokenSource)
    enrol_secs: float | None = None


def enrollment_settings(
    role: Literal["client", "worker"],
    *,
    servers: Sequence[str],
    token_file: Path | str | None,
    token: str | None,
    name: str | None,
    identity_dir: Path | str | None,
    data_dir: Path | str | None,
    enrol_secs: float | None,
    other_problems: Sequence[str] = (),
) -> EnrollmentSettings:
    """Check a program's arguments, and fill in the defaults.

    Raises:
        ConfigError: with a line for each problem, followed by `other_problems`.
    """
    problems: list[str] = []
    addresses = _servers(servers, problems)
    if token is not None and token_file is not None:
        problems.append("token and token_file: expected one of the two")
    if name is not None and not is_name(name):
        problems.append(f"name: {name!r}: expected {NAME_EXPECTED}")
    problems += other_problems
    if problems:
        raise ConfigError("; ".join(problems), problems=problems)
    data = default_data_dir() if data_dir is None else Path(data_dir)
    return EnrollmentSettings(
        servers=addresses,
        identity_dir=data / role / "identity" if identity_dir is None else Path(identity_dir),
        data_dir=data,
        name=name,
        token=TokenSource(file=None if token_file is None else Path(token_file), line=token),
        enrol_secs=enrol_secs,
    )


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
