"""Operations on nodes and clients."""

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from zlayer_native._bridge.calls import Administers, Proposes
from zlayer_native.errors import FeatureLevelTooLow, InvalidRequest
from zlayer_native.model.generated.commands import Command, MachineChoice, RemoveNode, SetDraining


async def check_drain(core: Administers, node_id: int) -> None:
    """Ask the leader whether a node may be drained. Call this before `NodeOperations.drain`.

    Raises:
        InvalidRequest: a replica on the node has a database that is in no volume.
    """
    with contextlib.suppress(FeatureLevelTooLow):  # A leader of 0.6.0 can't tell.
        await core.admin_request({"check_drain": {"node_id": node_id}})


@dataclass(frozen=True)
class NodeOperations:
    """Changes nodes on behalf of `actor`. Methods raise the errors of `Proposes.propose`.

    The method `VERB` implements the route `nodes_VERB`, and its arguments are named after the
    fields of that route's body. Both backends of `Connection` rely on that.
    """

    core: Proposes
    actor: str

    async def cordon(self, node_id: int, *, cordoned: bool) -> None:
        """Stop placing new replicas on a node, or allow that again."""
        await self._propose({"type": "set_cordoned", "node_id": node_id, "cordoned": cordoned})

    async def drain(
        self,
        node_id: int,
        *,
        draining: bool,
        force: bool = False,
        reason: str = "",
        keep_serving: bool = True,
    ) -> None:
        """Start or stop moving a node's replicas to other nodes. A forced drain stays forced."""
        command: SetDraining = {"type": "set_draining", "node_id": node_id, "draining": draining}
        if force:
            command["force"] = True
        if reason:
            command["reason"] = reason
        if draining and keep_serving and not force:
            try:
                return await self._propose({**command, "keep_serving": True})
            except InvalidRequest as error:
                if error.field != "keep_serving":  # The node is being drained by force already.
                    raise
        return await self._propose(command)

    async def label(self, node_id: int, set: Mapping[str, str], unset: Iterable[str]) -> None:
        """Set labels of a node, and remove those with the keys `unset`."""
        await self._propose(
            {"type": "set_labels", "node_id": node_id, "set": dict(set), "unset": [*unset]}
        )

    async def rename(self, node_id: int, name: str) -> None:
        """Change the name of a worker or a client."""
        await self._propose({"type": "set_name", "node_id": node_id, "name": name})

    async def choose_machine(self, node_id: int, machine: MachineChoice) -> None:
        """Decide which of two machines may use a node's identity."""
        await self._propose({"type": "choose_machine", "node_id": node_id, "choice": machine})

    async def grant(self, node_id: int, add: list[str], remove: list[str]) -> None:
        """Add and remove grants of a worker or a client."""
        await self._propose(
            {"type": "set_grants", "node_id": node_id, "add": add, "remove": remove}
        )

    async def remove(self, node_id: int, *, force: bool = False) -> None:
        """Remove a node or a client permanently; with `force`, even if it runs a singleton."""
        command: RemoveNode = {"type": "remove_node", "node_id": node_id}
        if force:  # Sent only if set, because it needs feature level 4.
            command["force"] = True
        await self._propose(command)

    async def _propose(self, command: Command) -> None:
        await self.core.propose({"type": "by", "actor": self.actor, "command": command})
