"""Peers of a mode, and the checks between them."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pydantic import ValidationError, ValidationInfo, ValidatorFunctionWrapHandler
from pydantic_core import PydanticCustomError

from zlayer_native.config.addresses import parse_dial
from zlayer_native.config.fields import DialAddress, LabelMap, Name, ServerId
from zlayer_native.config.labels import Labels
from zlayer_native.config.model import Model
from zlayer_native.config.reporting.field_errors import errors_of, field_error, field_errors
from zlayer_native.config.reporting.origins import Path, UntypedText
from zlayer_native.config.reporting.problems import shown


class RaftPeer(Model):
    """A voter of mode `raft`, or a server of a worker tier.

    Attributes:
        id: node ID, 1..999.
        raft_addr: `host:port` at which the other voters reach this peer.
        api_addr: `host:port` of this peer's HTTP API.
    """

    id: ServerId
    raft_addr: DialAddress
    api_addr: DialAddress


class StaticPeer(Model):
    """A node of a static cluster.

    Attributes:
        id: node ID, 1..999; the healthy node with the lowest ID is the leader.
        api_addr: `host:port` of this peer's HTTP API, where the other nodes probe its `/health`.
        os: operating system.
        labels: node labels (key to value), used to place replicas.
    """

    id: ServerId
    api_addr: DialAddress
    os: Name = "linux"
    labels: LabelMap = Labels()


def check_peers(
    value: Any,
    handler: ValidatorFunctionWrapHandler,
    info: ValidationInfo,
    *,
    limits: tuple[int, int],
) -> Any:
    """Validate `peers` and check them against each other, also when one is wrong itself.

    Args:
        value: the value of `peers`.
        handler: validates each peer.
        info: holds `node_id`, if that is valid.
        limits: the smallest and the largest number of peers.

    Raises:
        ValidationError: with an error for each problem.
    """
    low, high = limits
    if isinstance(value, list | tuple) and not low <= len(value) <= high:
        raise field_error(f"got {len(value)} peers", f"{low}..{high}")
    errors: list[tuple[Path, PydanticCustomError]] = []
    peers: Any = None
    try:
        peers = handler(value)
    except ValidationError as error:
        errors = errors_of(error)
    if isinstance(value, list | tuple):
        raw = [_fields_of(peer) for peer in value]
        errors += _duplicates(raw)
        own = info.data.get("node_id")
        ids = [peer["id"] for peer in raw if "id" in peer]
        if ids and own is not None and own not in ids:
            told = ", ".join(shown(each) for each in ids[:10])
            errors.append(
                ((), field_error(f"no peer has this node's id {own}", f"{own} among {told}"))
            )
    if errors:
        raise field_errors(errors)
    return peers


def _fields_of(peer: object) -> dict[str, int | str]:
    """Return the ids and addresses of a peer that are valid themselves, for the other checks."""
    raw = dict(peer) if isinstance(peer, Model | Mapping) else {}
    fields: dict[str, int | str] = {}
    given = raw.get("id")
    if isinstance(given, UntypedText) and given.isascii() and given.isdigit() and len(given) < 20:
        given = int(given)
    if isinstance(given, int) and not isinstance(given, bool):
        fields["id"] = given
    for key in ("raft_addr", "api_addr"):
        address = raw.get(key)
        if isinstance(address, str):
            with contextlib.suppress(ValueError):
                fields[key] = parse_dial(address)
    return fields


def _duplicates(
    peers: Sequence[dict[str, int | str]],
) -> Iterator[tuple[Path, PydanticCustomError]]:
    for key in ("id", "raft_addr", "api_addr"):
        seen: Counter[int | str] = Counter()
        for index, peer in enumerate(peers):
            if key not in peer:
                continue
            seen[peer[key]] += 1
            if seen[peer[key]] == 2:
                yield (
                    (index, key),
                    field_error(f"two peers have the {key} {shown(peer[key])}", "one each"),
                )
    for index, peer in enumerate(peers):
        if "raft_addr" in peer and peer["raft_addr"] == peer.get("api_addr"):
            yield (
                (index, "api_addr"),
                field_error("the same address as raft_addr", "a port for each"),
            )
