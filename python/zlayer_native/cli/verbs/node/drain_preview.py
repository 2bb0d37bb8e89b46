"""The preview of `zlayerd node drain`: replicas that can't move to another node."""

from collections.abc import Sequence
from dataclasses import dataclass

from zlayer_native.cli import output
from zlayer_native.cli.output import Cell, Format
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
lazy from zlayer_native.client.generated.documents import (
    DrainPreview,
    Node,
    PlannedDrain,
    StrandedReplica,
)


@dataclass(frozen=True)
class Preview:
    """Asks the leader what a drain with these options does, and prints the answer."""

    api: Api
    force: bool
    keep_serving: bool
    move_volumes: bool

    def show(self, nodes: Sequence[Node], output_format: Format) -> None:
        """Print the result of a dry run."""
        preview = self._fetch(nodes)
        output.show(
            output_format, preview, map(self._name, preview["items"]), lambda _: self._draw(preview)
        )

    def warn(self, nodes: Sequence[Node], state: str) -> bool:
        """Warn of each replica that goes down, with `state` as the verb.

        Returns:
            Whether the leader has answered. The drain goes on in any case.
        """
        if not any(node["replicas"] or node["draining"] for node in nodes):
            return True
        try:
            preview = self._fetch(nodes)
        except ApiError as error:
            output.note(f"warning: can't tell whether a replica {state}: {error}")
            return False
        is_waiting = False
        for replica in preview["items"]:
            subject = f"{self._name(replica)} on {replica['node_name']}"
            if replica["down"]:
                output.note(f"warning: {subject} {state}: {replica['text']}")
            elif replica["reason"] != "volume":  # Volumes have their own note.
                output.note(f"the drain waits for {subject}: {replica['text']}")
                is_waiting = True
        _note_omitted(preview)
        if is_waiting:
            flags = "--allow-downtime or --force" if self.keep_serving else "--force"
            output.note(f"hint: make room on another node, or drain with {flags}")
        if any(replica["down"] for replica in preview["items"]):
            output.note("hint: `zlayerd node undrain` lets them start there again")
        return True

    def _fetch(self, nodes: Sequence[Node]) -> DrainPreview:
        ids = [node["id"] for node in nodes]
        body: PlannedDrain = {"nodes": ids, "force": self.force, "keep_serving": self.keep_serving}
        return self.api.everywhere().nodes_preview_drain(body)

    def _name(self, replica: StrandedReplica) -> str:
        return f"{self.api.shown(replica['service'])}.{replica['slot']}"

    def _effect(self, replica: StrandedReplica) -> Cell:
        if self.move_volumes and replica["reason"] == "volume":
            return Cell("is down during the copy", "yellow")
        return Cell("will be down", "red") if replica["down"] else Cell("holds up the drain")

    def _draw(self, preview: DrainPreview) -> None:
        rows = [
            [
                Cell(self._name(item)),
                Cell(item["node_name"]),
                self._effect(item),
                Cell(item["text"]),
            ]
            for item in preview["items"]
        ]
        if rows:
            output.table(("REPLICA", "NODE", "EFFECT", "REASON"), rows)
        else:
            output.plain_line("no replica would be left without a place")
        _note_omitted(preview)


def _note_omitted(preview: DrainPreview) -> None:
    if preview["omitted"]:
        output.note(f"{preview['omitted']} more replicas have no other place")
