"""Operations on nodes and clients."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from zlayer_native._bridge.calls import Proposes
from zlayer_native.model.generated.commands import Command, MachineChoice, RemoveNode, SetDraining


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
        keep_serving: bool = False,
    ) -> None:
        """Start or stop moving a node's replicas to other nodes."""
        command: SetDraining = {"type": "set_draining", "node_id": node_id, "draining": draining}
        # These fields need higher feature levels, so they are sent only if they are set.
        if force:
            command["force"] = True
        if keep_serving:
            command["keep_serving"] = True
        if reason:
            command["reason"] = reason
        await self._propose(command)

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
