"""Queues the job's steps (calls of `srun`) on its first node, and routes their messages."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator
from typing import NamedTuple

from zlayer_native.slurm.launcher.channel import Channel, Message
from zlayer_native.slurm.launcher.layout import Demand, Host, Share, place, settled


class _Step(NamedTuple):
    srun: Channel
    demand: Demand
    shares: list[Share]


class Steps:
    """A step holds its cores and GPUs for as long as its `srun` is connected.

    Args:
        hosts: the job's nodes.
        slurm: the job's variables, which a script may have removed from those of `srun`.
        order: sends a message to the node with a position.
    """

    def __init__(
        self, hosts: list[Host], slurm: dict[str, str], order: Callable[[int, Message], object]
    ) -> None:
        self._hosts = hosts
        self._slurm = slurm
        self._send_order = order
        self._numbers = itertools.count()
        self._waiting: dict[Channel, Demand] = {}
        self.running: dict[int, _Step] = {}

    def add(self, srun: Channel, demand: Demand) -> None:
        """Place a step now or later; raise `Refusal` if it could never run."""
        demand = settled(demand, self._hosts)
        srun.receive = self._from_srun
        if not self._place(srun, demand):
            self._waiting[srun] = demand
            srun.send({"kind": "waiting"})

    def report(self, message: Message) -> None:
        """Pass a node's message on to `srun`."""
        if step := self.running.get(message["step"]):
            step.srun.send(message)

    def signal(self, number: int, only: int | None = None) -> None:
        """Signal the tasks of all steps, or of one."""
        for step in [*self.running] if only is None else [only]:
            self._send_to_nodes(step, {"kind": "signal", "number": number})

    def announce_end(self) -> None:
        """Tell each `srun` that the job ends."""
        while self._waiting:
            self._waiting.popitem()[0].send({"kind": "refused", "why": "the job is ending"})
        for step in self.running.values():
            step.srun.send({"kind": "aborted"})

    def announce_loss(self, node: int, *, has_failed: bool) -> None:
        """Tell each `srun` not to wait for a node, which has failed or was killed with the job."""
        for step in self.running.values():
            step.srun.send({"kind": "lost", "node": node, "has_failed": has_failed})

    def _taken(self, demand: Demand) -> Iterator[Share]:
        """Yield the cores and GPUs that a new step must leave to the running ones.

        A nested step would wait for ever for the steps that it runs in, so it may use their GPUs,
        and competes for cores only with the other steps of its parent.
        """
        ancestors = set()
        parent = demand.parent
        while parent in self.running and parent not in ancestors:
            ancestors.add(parent)
            parent = self.running[parent].demand.parent
        for number, step in self.running.items():
            if not step.demand.overlaps and number not in ancestors:
                is_sibling = step.demand.parent == demand.parent
                yield from (part if is_sibling else part._replace(cpus=0) for part in step.shares)

    def _place(self, srun: Channel, demand: Demand) -> bool:
        if shares := place(demand, self._hosts, self._taken(demand)):
            number = next(self._numbers)
            self.running[number] = _Step(srun, demand, shares)
            placed: Message = {"kind": "placed", "step": number, "shares": shares}
            srun.send({**placed, "hosts": self._hosts, "slurm": self._slurm})
        return bool(shares)

    def _from_srun(self, srun: Channel, message: Message) -> None:
        if message["kind"] == "closed":
            self._remove(srun)
        elif message["kind"] == "ping":
            srun.send({"kind": "pong"})
        else:
            self._send_order(message["node"], message)

    def _remove(self, srun: Channel) -> None:
        self._waiting.pop(srun, None)
        for number in [number for number, step in self.running.items() if step.srun is srun]:
            self._send_to_nodes(number, {"kind": "abandon"})
            del self.running[number]
        blocked = None
        for waiting, demand in [*self._waiting.items()]:
            if demand != blocked and self._place(waiting, demand):
                del self._waiting[waiting]
            else:
                blocked = demand

    def _send_to_nodes(self, number: int, message: Message) -> None:
        for share in self.running[number].shares if number in self.running else ():
            self._send_order(share.node, {**message, "step": number})
