"""The launcher of a node other than the first. It only runs the steps that the first sends."""

from __future__ import annotations

import signal

from zlayer_native.slurm.launcher import gang, processes, requests
from zlayer_native.slurm.launcher.channel import Channel, Message
from zlayer_native.slurm.launcher.node import CHECK_SECS, NODE_FAILURE, Node
from zlayer_native.slurm.launcher.plan import Refusal


class OtherNode:
    """Runs until its connection to the first node closes. That node decides the job's result."""

    def __init__(self, node: Node) -> None:
        self._node, self._code = node, 0
        self._link = gang.join(node, self._receive)
        node.report = self._link.send
        node.loop.on_signals(self._stop, signal.SIGTERM)
        requests.serve(node, self._pass_on)

    def run(self) -> int:
        """Run until the job's end; return the exit code, which is negative for a signal."""
        node = self._node
        node.loop.run_until(lambda: not self._link.is_open)
        node.stop()
        node.abandon_steps()
        node.loop.after(processes.KILL_AFTER_SECS, processes.kill_all)
        node.loop.run_until(node.has_stopped, CHECK_SECS)
        return self._code

    def _receive(self, _: Channel, order: Message) -> None:
        if order["kind"] != "closed":
            self._node.obey(order)

    def _stop(self, number: int) -> None:
        self._code = -number
        # Report the stop before stopping the tasks. Otherwise the script would see its tasks exit,
        # and treat that as their failure.
        reason = self._node.stop_reason(unknown=NODE_FAILURE)
        self._link.send({"kind": "stopping", "reason": reason})
        self._node.stop(reason)

    def _pass_on(self, _: Channel, request: Message) -> None:
        if request["kind"] == "step":
            raise Refusal("only the job's first node can start a step; call srun from the script")
        self._link.send(request)
