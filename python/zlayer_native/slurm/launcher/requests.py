"""The launcher's socket, on which Slurm's commands make their requests."""

from __future__ import annotations

import re
from collections.abc import Callable

from zlayer_native.slurm.launcher.channel import Channel, Message, accept_all
from zlayer_native.slurm.launcher.folder import open_socket
from zlayer_native.slurm.launcher.node import TIME_LIMIT, Node
from zlayer_native.slurm.launcher.plan import Refusal


def serve(node: Node, act: Callable[[Channel, Message], object]) -> None:
    """Take requests for a `step`, a `requeue`, a `signal` or a `cancel`; `act` may refuse them."""

    def receive(caller: Channel, request: Message) -> None:
        try:
            if request["kind"] == "step":
                act(caller, request)
            elif request["kind"] != "closed":
                _control(node, caller, request, act)
        except Refusal as refusal:
            caller.send({"kind": "refused", "why": str(refusal)})

    listener = open_socket(node.folder, listens=True)
    accept_all(node.loop, listener, lambda connection: Channel(node.loop, connection, receive))


def _control(
    node: Node, caller: Channel, request: Message, act: Callable[[Channel, Message], object]
) -> None:
    slurm = node.slurm
    own_ids = ["self", slurm["SLURM_JOB_ID"]]
    if node.plan["array"]:
        own_ids.append(f"{slurm['SLURM_ARRAY_JOB_ID']}_{slurm['SLURM_ARRAY_TASK_ID']}")
    match = re.fullmatch(r"(\w+)(?:\.([0-9]{1,9}))?", request["job"])
    if not match or match[1] not in own_ids:
        caller.send({"kind": "elsewhere"})
        return
    if request["kind"] == "requeue" and not node.plan.get("requeue", True):
        raise Refusal(f"job {slurm['SLURM_JOB_ID']} can't be requeued: it has --no-requeue")
    if request["kind"] == "requeue" and node.is_stopping and node.stop_reason() == TIME_LIMIT:
        raise Refusal(
            f"job {slurm['SLURM_JOB_ID']} can't be requeued: it has reached its time limit."
            " Have it signalled before that, as with --signal=B:TERM@60"
        )
    act(caller, {**request, "only": int(match[2]) if match[2] else None})
    caller.send({"kind": "accepted"})
