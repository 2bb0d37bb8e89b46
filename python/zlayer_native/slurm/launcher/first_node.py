"""The launcher of the job's first node: the script's parent, which decides how the job ends."""

from __future__ import annotations

import contextlib
import os
import signal
import time

from zlayer_native.slurm.launcher import environment, files, processes, requests, whole_nodes
from zlayer_native.slurm.launcher.channel import Channel, Message
from zlayer_native.slurm.launcher.commands import HOLD
from zlayer_native.slurm.launcher.layout import Demand
from zlayer_native.slurm.launcher.node import CHECK_SECS, NODE_FAILURE, TIME_LIMIT, Node
from zlayer_native.slurm.launcher.plan import REQUEUE_CODE, Refusal
from zlayer_native.slurm.launcher.steps import Steps


class FirstNode:
    """Runs the script with these resource limits, once all nodes have joined."""

    def __init__(self, node: Node, limits: dict[str, int]) -> None:
        self._node = node
        self._plan = node.plan
        self._limits = limits
        self._links: dict[int, Channel] = {}
        self._hosts = [node.host()]
        self._steps = Steps(self._hosts, node.slurm, self._send_order)
        node.report = self._steps.report
        #: The script's exit code.
        self._code = -int(signal.SIGTERM)
        #: Why the job is being stopped while its script still runs; None if it is not.
        self._reason: str | None = None
        self._is_terminated = self._wants_requeue = self._has_killed = False
        self._log = os.dup(2)
        self._streams: list[int] = []

    def run(self) -> int:
        """Run the job; return its exit code, which is negative for a signal."""
        node = self._node
        try:
            self._start()
        except Refusal as refusal:
            if self._streams:
                self._write_error_line(f"sbatch: error: {refusal}")
            raise
        node.loop.run_until(lambda: not node.script)
        if not node.is_stopping:  # The worker stops any other processes that the script has left.
            self._stop_nodes(only_steps=True)
            self._kill_later()
        node.loop.run_until(
            lambda: self._has_killed or (node.has_stopped() and not self._steps.running), CHECK_SECS
        )
        # Exiting before the worker's own time limit would count as a failure.
        if self._reason == TIME_LIMIT:
            node.loop.run_until(lambda: self._is_terminated)
        return self._exit_code()

    def _exit_code(self) -> int:
        if self._plan.get("requeue", True):
            if self._wants_requeue and not self._is_terminated:
                print(f"the exit code {REQUEUE_CODE} asks for a requeue", flush=True)
                return REQUEUE_CODE
            if self._code == REQUEUE_CODE:
                self._write_error_line(
                    f"sbatch: the exit code {REQUEUE_CODE} is reserved, and counts as 1"
                )
                return 1
        return self._code or int(self._reason is not None)

    def _start(self) -> None:
        node, plan = self._node, self._plan
        # A job that was stored below feature level 8 lacks the key `requeue`.
        is_barred = "SLURM_RESTART_COUNT" in node.slurm and not plan.get("requeue", True)
        if "command" not in plan:
            self._open_files(appends=plan["appends"] or is_barred)
        if is_barred:
            raise Refusal("the job was interrupted, and --no-requeue forbids a second start")
        env = environment.script_variables(plan, node.variables)
        node.loop.on_signals(self._terminate, signal.SIGTERM)
        node.loop.on_signals(self._pass_on, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)
        node.loop.on_signals(self._pass_on_from_keyboard, signal.SIGINT, signal.SIGQUIT)
        if "key" in plan:
            from zlayer_native.slurm.launcher.gang import gather

            self._hosts[:] = gather(node, self._links, self._from_node)
        if node.is_stopping:
            return
        node.slurm.update(environment.host_variables(self._hosts))
        node.slurm.update(whole_nodes.of_job(node.slurm, node.task, self._hosts))
        requests.serve(node, self._handle_request)
        # Parse the shebang as the kernel does, so that the script also runs from a `noexec` file
        # system.
        interpreter = plan["script"].partition("\n")[0][2:].strip().split(None, 1)
        script = [*interpreter, f"{node.folder}/slurm_script", *plan["arguments"]]
        command, env = plan.get("command", script), {**env, **node.slurm}
        if plan.get("awaits_caller") and self._links:
            command = [f"{node.folder}/bin/salloc", HOLD, *command]
        program = processes.Program(command, env, ".", plan["umask"], self._limits, self._streams)
        node.script = [node.children.start(program, self._on_script_exit, self._on_start_failure)]
        if plan["signal"] and (delay := plan["signal"][1]):
            seconds = max(1, delay - processes.own_age())
            node.loop.after(seconds, lambda: self._send_order_to_all({"kind": "warn"}))

    def _open_files(self, *, appends: bool) -> None:
        """Open the script's input, output and error files, and name the output in the log."""
        plan, env = self._plan, self._node.slurm
        os.umask(plan["umask"])
        patterns = plan["input"], plan["output"], plan["error"]
        source, *targets = (os.path.abspath(files.file_name(pattern, env)) for pattern in patterns)
        opened = (files.open_output(path, env, appends=appends) for path in targets)
        self._streams = [files.open_input(source, env), *opened]
        index = f"array index {env['SLURM_ARRAY_TASK_ID']}: " if plan["array"] else ""
        print(f"{index}the output is in {' and '.join(dict.fromkeys(targets))}", flush=True)

    def _on_start_failure(self, error: OSError) -> int:
        subject = "sbatch: error: the script's interpreter" if self._streams else "error:"
        line = f"{subject} {error.filename} can't be started: {error.strerror}"
        self._write_error_line(line)
        if self._streams:
            os.write(self._log, os.fsencode(f"{line}\n"))
        return 127

    def _on_script_exit(self, code: int) -> None:
        self._node.script = []
        self._code = code

    def _write_error_line(self, line: str) -> None:
        with contextlib.suppress(OSError):  # A full disk must not keep the job from stopping.
            os.write(self._streams[2] if self._streams else self._log, os.fsencode(f"{line}\n"))

    def _send_order(self, rank: int, order: Message) -> None:
        if rank:
            self._links[rank].send(order)
        else:
            self._node.obey(order)

    def _send_order_to_all(self, order: Message) -> None:
        for rank in (0, *self._links):
            self._send_order(rank, order)

    def _from_node(self, link: Channel, message: Message) -> None:
        if "step" in message:
            self._steps.report(message)
        elif message["kind"] == "stopping":
            self._stop(message["reason"] or "", requeues=True)
        elif message["kind"] == "closed":
            self._stop(NODE_FAILURE, requeues=True)
            self._kill_later()
            rank = next(rank for rank, known in self._links.items() if known is link)
            self._steps.announce_loss(rank, has_failed=self._reason == NODE_FAILURE)
        else:
            self._handle_request(link, message)

    def _handle_request(self, caller: Channel, request: Message) -> None:
        kind = request["kind"]
        if kind == "step":
            if self._node.is_stopping:
                raise Refusal("the job is ending")
            self._steps.add(caller, Demand(**request["demand"]))
        elif kind == "requeue":
            self._stop("JOB REQUEUE", requeues=True)
            self._kill_later()
        elif request["only"] is not None:
            self._steps.signal(request["number"], request["only"])
        elif kind == "signal":
            self._signal(request["number"], request["whom"])
        else:
            self._stop("")
            self._kill_later()

    def _terminate(self, _: int) -> None:
        self._is_terminated = True
        self._stop(self._node.stop_reason())

    def _pass_on(self, number: int) -> None:
        self._signal(number, "batch")

    def _pass_on_from_keyboard(self, number: int) -> None:
        # An interactive command has no output files, and gets these signals from its terminal.
        if self._streams:
            self._pass_on(number)

    def _signal(self, number: int, whom: str) -> None:
        if whom != "batch":
            self._steps.signal(number)
        if whom == "batch":
            processes.send_signal(self._node.script, number)
        elif whom == "full":
            processes.send_signal(self._outside_steps(), number)

    def _outside_steps(self) -> list[int]:
        """Return the script and its programs, but no `srun`: its tasks would be signalled twice."""
        pids = processes.descendants(self._node.script)
        return [pid for pid in pids if not processes.is_srun(pid)]

    def _stop(self, reason: str, *, requeues: bool = False) -> None:
        """Stop the job while its script runs, and print Slurm's line, which tools search for."""
        if self._node.is_stopping:
            return
        self._reason, self._wants_requeue = reason, requeues
        job = f"JOB {self._node.slurm['SLURM_JOB_ID']} ON {self._hosts[0].name}"
        when = time.strftime("%Y-%m-%dT%H:%M:%S") + (reason and f" DUE TO {reason}")
        self._write_error_line(f"slurmstepd: error: *** {job} CANCELLED AT {when} ***")
        self._stop_nodes(only_steps=False)
        if self._plan.get("awaits_caller") and os.isatty(0):  # A shell there ignores SIGTERM.
            self._signal(signal.SIGHUP, "batch")

    def _stop_nodes(self, *, only_steps: bool) -> None:
        self._steps.announce_end()
        self._send_order_to_all({"kind": "stop", "reason": self._reason, "only_steps": only_steps})

    def _kill_later(self) -> None:
        """Schedule SIGKILL, early enough that the job ends before its time limit.

        Reaching the limit would make a finished or requeued job count as failed.
        """
        remaining = self._node.seconds_left()
        usual = processes.KILL_AFTER_SECS
        self._node.loop.after(remaining if 0 < remaining < usual else usual, self._kill)

    def _kill(self) -> None:
        self._has_killed = True
        self._send_order_to_all({"kind": "kill"})
