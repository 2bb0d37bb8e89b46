"""The part of the control state that enrolment uses: commands, and token and node records."""

import json
from typing import Any, Protocol, cast

from zlayer_native._bridge.calls import Proposes
from zlayer_native._bridge.server import Server


class ControlState(Proposes, Protocol):
    """The control state as enrolment sees it."""

    async def read_barrier(self) -> None:
        """Wait until local reads reflect every write that was acknowledged before the call."""

    def token(self, jti: str) -> dict[str, Any] | None:
        """Return a token's record, which may be stale; None if there is none."""

    def token_node(self, jti: str, key_hash: str) -> int | None:
        """Return the node id that a token assigned to this key, if this server knows of one."""

    def node(self, node_id: int) -> dict[str, Any] | None:
        """Return a node's record, which may be stale; None if there is none or it was removed."""

    def client(self, client_id: int) -> dict[str, Any] | None:
        """Return a client's record, which may be stale; None if there is none."""

    def feature_level(self) -> int:
        """Return the cluster's feature level, which may be stale."""


class CoreControlState:
    """A `ControlState` backed by the server's core."""

    def __init__(self, core: Server) -> None:
        self._core = core

    async def propose(self, command: Any) -> Any:
        """Propose a command. See `ControlState` for the types."""
        return await self._core.propose(command)

    async def read_barrier(self) -> None:
        """Wait until local reads reflect all acknowledged writes."""
        await self._core.read_barrier()

    def token(self, jti: str) -> dict[str, Any] | None:
        """Return a token's record, or None."""
        return _document(self._core.token(jti))

    def token_node(self, jti: str, key_hash: str) -> int | None:
        """Return the node id that a token assigned to this key, or None."""
        return self._core.token_node(jti, key_hash)

    def node(self, node_id: int) -> dict[str, Any] | None:
        """Return a node's record, or None."""
        return _document(self._core.node(node_id))

    def client(self, client_id: int) -> dict[str, Any] | None:
        """Return a client's record, or None."""
        items = json.loads(self._core.clients(max(0, client_id - 1), 1))["items"]
        return next((item for item in items if item["id"] == client_id), None)

    def feature_level(self) -> int:
        """Return the cluster's feature level."""
        level: int = json.loads(self._core.status())["feature_level"]["level"]
        return level


def _document(content: bytes | None) -> dict[str, Any] | None:
    return None if content is None else cast("dict[str, Any]", json.loads(content))
