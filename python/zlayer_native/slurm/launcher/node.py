"""What the launcher does on every node: it runs the tasks of steps, and stops them."""

from __future__ import annotations

import signal
from collections.abc import Callable
from functools import partial

from zlayer_native.slurm.launcher import environment, processes, whole_nodes
from zlayer_native.slurm.launcher.channel import Message
from zlayer_native.slurm.launcher.layout import Host
from zlayer_native.slurm.launcher.loop import Loop
from zlayer_native.slurm.launcher.plan import Plan
from zlayer_native.slurm.launcher.tasks import Tasks

#: Seconds by which the worker's timer for the time limit may be ahead of the launcher's.
_LIMIT_MARGIN_SECS = 2.0
#: Seconds between checks of the processes that were asked to end.
CHECK_SECS = 0.1
TIME_LIMIT, NODE_FAILURE = "TIME LIMIT", "NODE FAILURE"
#: Slurm's words for the causes of a stop.
_REASONS = {
    "cancelled": "",
    "removed": "",
    "preempted": "PREEMPTION",
    "requeued": "JOB REQUEUE",
    "gang_broken": NODE_FAILURE,
}
#: The stops in which the cluster takes a node away from a healthy job, which may save its work.
_EVICTIONS = ("PREEMPTION", "DRAIN", "FORCED DRAIN", "WORKER SHUTDOWN")
#: Seconds from an evicted job's `--signal` to SIGTERM, which would cut the signal's handler short.
_SAVING_SECS = 10.0


class Node:
    """The launcher's state on this node, and the step tasks that it runs here.

    Attributes:
        task: the variables that the worker has set.
        variables: those of them that the job's programs get.
        slurm: Slurm's variables.
        script: the script's process, while it runs on this node.
        report: sends a step's message towards its `srun`.
    """

    def __init__(self, plan: Plan, task: dict[str, str], folder: str) -> None:
        self.plan = plan
        self.task = task
        self.folder = folder
        self.rank = int(task.get("RANK", 0))
        self.variables = environment.node_variables(plan, task, folder)
        self.slurm = environment.slurm_variables(plan, task)
        self.slurm.update(whole_nodes.of_node(self.slurm, task))
        self.loop = Loop()
        self.children = processes.Children(self.loop)
        self.report: Callable[[Message], object] = lambda _: None
        self.is_stopping = False
        self.script: list[int] = []
        self._steps: dict[int, Tasks] = {}
        self._signalled: list[int] = []
        self._warned: set[int] = set()

    def host(self) -> Host:
        """Describe this node."""
        name = self.slurm["SLURMD_NODENAME"]
        gpus = self.task.get(environment.GPU_NUMBERS)
        cpus = int(self.slurm["SLURM_CPUS_ON_NODE"])
        address = self.task.get("REPLICA_ADDRESS", name)
        return Host(name, name, address, cpus, len(gpus.split(",")) if gpus else 0)

    def seconds_left(self) -> float:
        """Return a lower bound on the seconds until the job's time limit."""
        limit = self.plan.get("time_limit") or float("inf")
        return limit - _LIMIT_MARGIN_SECS - processes.own_age()

    def stop_reason(self, unknown: str = "") -> str:
        """Return why the worker stops the job, in Slurm's words; `unknown` if it gave no cause."""
        try:
            with open(f"{self.task['REPLICA_FILES']}/.stop-cause", encoding="utf-8") as file:
                cause = file.read().strip()
        except OSError:
            return TIME_LIMIT if self.seconds_left() <= 0 else unknown
        return _REASONS.get(cause, cause.upper().replace("_", " "))

    def obey(self, order: Message) -> None:
        """Carry out an order of the first node."""
        kind = order["kind"]
        if kind == "stop":
            self.stop(order["reason"], only_steps=order["only_steps"])
        elif kind == "warn":
            self._send_user_signal()
        elif kind == "kill":
            processes.kill_all()
        elif kind == "start":
            self._start(order)
        elif (tasks := self._steps.get(order["step"])) is None:
            return
        elif kind == "signal":
            tasks.signal(order["number"])
        elif kind == "input":
            tasks.feed(order["data"])
        elif kind == "written":
            tasks.acknowledge(order["size"])
        elif kind == "abandon":
            tasks.abandon()

    def stop(self, reason: str | None = None, *, only_steps: bool = False) -> None:
        """Send SIGTERM to the job's processes, only once: many programs abort on a second one."""
        if self.is_stopping:
            return
        self.is_stopping = True
        for tasks in self._steps.values():
            tasks.is_stopping = True
        leaders = {pid for tasks in self._steps.values() for pid in tasks.leaders}
        self._signalled = processes.descendants(leaders if only_steps else None)
        saving: set[int] = set()
        user_signal = self.plan["signal"]
        if reason in _EVICTIONS and user_signal and user_signal[0] != signal.SIGTERM:
            # A script may pass its signal on to any process. What a handler starts gets no SIGTERM.
            saving = {*processes.descendants(leaders if self.plan.get("signal_steps") else None)}
            self._send_user_signal()
            self.loop.after(_SAVING_SECS, partial(_terminate_remaining, saving))
        processes.terminate([pid for pid in self._signalled if pid not in saving])

    def abandon_steps(self) -> None:
        """Drop the output of all steps from now on."""
        for tasks in [*self._steps.values()]:
            tasks.abandon()

    def has_stopped(self) -> bool:
        """Return whether all processes that were asked to end have done so."""
        while self._signalled and not processes.is_running(self._signalled[-1]):
            self._signalled.pop()
        return not self._signalled

    def _send_user_signal(self) -> None:
        """Send the job's `--signal`, once to each process: it may still be saving its work."""
        if not self.plan["signal"]:
            return
        number = self.plan["signal"][0]
        pids = self.script
        if self.plan.get("signal_steps"):
            pids = [pid for tasks in self._steps.values() for pid in tasks.recipients(number)]
        processes.send_signal([pid for pid in pids if pid not in self._warned], number)
        self._warned.update(pids)

    def _start(self, order: Message) -> None:
        report = partial(self._report, order["step"])
        if self.is_stopping:
            report({"kind": "refused", "why": "the job is ending"})
            return
        tasks = self._steps[order["step"]] = Tasks(self.loop, report)
        try:
            tasks.start(order, self.children, self.variables)
        except OSError as error:
            reason = f"the tasks can't be started on {self.host().name}: {error.strerror}"
            report({"kind": "refused", "why": reason})
            tasks.abandon()

    def _report(self, step: int, message: Message) -> None:
        if message["kind"] == "done":
            del self._steps[step]
        self.report({**message, "step": step, "node": self.rank})


def _terminate_remaining(pids: set[int]) -> None:
    processes.terminate([pid for pid in processes.descendants() if pid in pids])
