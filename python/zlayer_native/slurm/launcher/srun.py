"""`srun` inside a job: has the launchers start a step's tasks, and follows them to their end."""

from __future__ import annotations

import contextlib
import os
import re
import signal
from typing import NoReturn

from zlayer_native.slurm.launcher.channel import CHUNK_BYTES, Channel, Message
from zlayer_native.slurm.launcher.environment import read_variables
from zlayer_native.slurm.launcher.files import file_name, open_input
from zlayer_native.slurm.launcher.folder import open_socket
from zlayer_native.slurm.launcher.limits import caller_limits, set_limits
from zlayer_native.slurm.launcher.loop import Loop
from zlayer_native.slurm.launcher.plan import Refusal
from zlayer_native.slurm.launcher.processes import KILL_AFTER_SECS
from zlayer_native.slurm.launcher.srun_options import NO_TERMINAL, Options, usage
from zlayer_native.slurm.launcher.srun_orders import start_orders
from zlayer_native.slurm.launcher.srun_output import Output

_MPI_LIBRARY, _LINKS_BYTES = re.compile(rb"\0libmpi\w*\.so"), 4 << 20


def srun(words: list[str], folder: str) -> int:
    """Run a step in the job of this folder; return the highest exit code of its tasks."""
    # If the caller closed stdin, stdout or stderr, fill that descriptor with /dev/null.
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(descriptor)
    env = read_variables()
    options = Options(words, env)
    if "help" in options.given:
        print(usage())
        return 0
    if "pty" in options.given:
        _run_on_this_terminal(options, env)
    # In the background of a shell, reading the terminal must fail, and not stop this process.
    signal.signal(signal.SIGTTIN, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        return _Step(options, env, folder).run()
    except BrokenPipeError:
        return 128 + signal.SIGPIPE
    except OSError as error:
        raise Refusal(f"the step's folder or output can't be used: {error.strerror}") from None


def _run_on_this_terminal(options: Options, env: dict[str, str]) -> NoReturn:
    """Run `srun --pty` in the shell of `salloc`, which is already on the job's first node."""
    if not os.isatty(0):
        raise Refusal(NO_TERMINAL)
    for name in options.typed - {"pty", "overlap", "preserve-env", "mpi"}:
        if name not in ("ntasks", "nodes") or options.number(name) != 1:
            raise Refusal(f"--pty: runs the command once, on this node; leave out --{name}")
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        os.execvpe(options.command[0], options.command, env)  # noqa: S606
    except OSError as error:
        raise Refusal(f"{options.command[0]}: {error.strerror}") from None


class _Step:
    def __init__(self, options: Options, env: dict[str, str], folder: str) -> None:
        self._options = options
        self._env = env
        self._limits = caller_limits()
        set_limits({"NOFILE": -1})  # Each task may have files of its own.
        self._loop = Loop()
        self._channel = Channel(self._loop, open_socket(folder), self._receive)
        self._number = -1  # Until the step is placed.
        #: The start order of each node whose tasks have not finished, and the exit codes by rank.
        self._nodes: dict[int, Message] = {}
        self._codes: dict[int, int] = {}
        #: The nodes whose tasks read stdin, and those that have not yet consumed its latest chunk.
        self._readers: set[int] = set()
        self._behind: set[int] = set()
        self._input = 0
        self._is_ending = self._is_cut_short = False

    def run(self) -> int:
        self._channel.send({"kind": "step", "demand": self._options.demand()._asdict()})
        self._loop.run_until(lambda: self._number >= 0 and not self._nodes)
        # As under Slurm, a signal outranks any exit code.
        code = max(self._codes.values(), key=lambda item: (item < 0, abs(item)), default=0)
        return 128 - code if code < 0 else code or int(self._is_cut_short)

    def _receive(self, _: Channel, message: Message) -> None:
        kind, node = message["kind"], message.get("node", 0)
        if kind in ("refused", "closed"):
            raise Refusal(message.get("why", "the job has ended"))
        if kind == "placed":
            self._start(message)
        elif kind == "output":
            self._output.write(message["rank"], message["stream"], message["data"])
            self._send(node, {"kind": "written", "size": len(message["data"])})
        elif kind == "taken":
            self._on_input_taken(node, wants_more=message["wants_more"])
        elif kind == "exit":
            self._on_task_exit(node, message["rank"], message["code"])
        elif kind in ("done", "lost") and node in self._nodes:
            self._on_node_done(node, message)
        elif kind == "waiting" and "quiet" not in self._options.given:
            _say("the step waits for cores or GPUs that other steps hold; --overlap shares them")
        elif kind == "aborted":
            self._is_ending = True
        elif kind == "pong" and not self._is_ending:
            _say("forcing job termination")
            self._signal(signal.SIGKILL)

    def _start(self, placed: Message) -> None:
        given = self._options.given
        orders = start_orders(self._options, self._env, self._limits, placed)
        tasks = {
            task["rank"]: {**placed["slurm"], **order["env"], **task["env"]}
            for order in orders
            for task in order["tasks"]
        }
        if len(tasks) > 1 and "mpi" not in given and _is_mpi_program(self._options.command[0]):
            raise Refusal(
                f"{self._options.command[0]} is an MPI program, and its tasks can't find each other"
                " without PMI: start it with mpirun, or add --mpi=none for independent copies"
            )
        source = given.get("input", "all")
        if source.lower() not in ("all", "none") and not source.isdecimal():
            path, *others = {file_name(source, env) for env in tasks.values()}
            if others:
                raise Refusal("--input: all tasks read one file; let each open its own instead")
            self._input = open_input(path, tasks[0])
        self._output = Output(given, tasks)
        self._number = placed["step"]
        self._loop.on_signals(self._signal, signal.SIGUSR1, signal.SIGUSR2, signal.SIGINT)
        # As under Slurm, these signals kill the step. Ping the launcher first: if the whole job is
        # stopping, `aborted` arrives before the `pong`, and the tasks get time to save their work.
        ending = (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
        self._loop.on_signals(lambda _: self._channel.send({"kind": "ping"}), *ending)
        for order in orders:
            self._nodes[order["node"]] = order
            self._send(order["node"], order)
            if any(task["has_input"] for task in order["tasks"]):
                self._readers.add(order["node"])
        self._watch_input()
        if seconds := self._options.time_limit():
            self._loop.after(seconds, lambda: self._end("it has reached its TIME LIMIT"))

    def _send(self, node: int, message: Message) -> None:
        self._channel.send({**message, "node": node, "step": self._number})

    def _signal(self, number: int) -> None:
        for node in self._nodes:
            self._send(node, {"kind": "signal", "number": number})

    def _end(self, reason: str, number: int = signal.SIGTERM) -> None:
        if not self._is_ending:
            self._is_ending = self._is_cut_short = True
            _say(f"error: ending step {self._number}: {reason}")
            self._signal(number)
            self._loop.after(KILL_AFTER_SECS, lambda: self._signal(signal.SIGKILL))

    def _on_task_exit(self, node: int, rank: int, code: int) -> None:
        self._output.flush(rank)
        if not self._codes and (seconds := self._options.number("wait")):
            reason = f"its first task ended {seconds} s ago"
            self._loop.after(seconds, lambda: self._end(reason, signal.SIGKILL))
        self._codes[rank] = code
        if code:
            how = f"Exited with exit code {code}" if code > 0 else signal.strsignal(-code)
            _say(f"error: {self._nodes[node]['env']['SLURMD_NODENAME']}: task {rank}: {how}")
            if self._options.number("kill-on-bad-exit"):
                self._end(f"task {rank} has failed")

    def _on_node_done(self, node: int, message: Message) -> None:
        order = self._nodes.pop(node)
        for task in order["tasks"]:
            self._output.flush(task["rank"])
        self._on_input_taken(node, wants_more=False)
        self._is_cut_short |= message["kind"] == "lost"
        if message.get("has_failed"):
            _say(f"error: Node failure on {order['env']['SLURMD_NODENAME']}")

    def _on_input_taken(self, node: int, *, wants_more: bool) -> None:
        self._behind.discard(node)
        if not wants_more:
            self._readers.discard(node)
        self._watch_input()

    def _watch_input(self) -> None:
        self._loop.forget(self._input)
        if self._readers and not self._behind:
            self._loop.readers[self._input] = self._read_input

    def _read_input(self) -> None:
        try:
            data = os.read(self._input, CHUNK_BYTES)
        except BlockingIOError:
            return
        except OSError:  # As under `nohup`, which leaves an input that can't be read.
            data = b""
        self._behind = set(self._readers)
        self._watch_input()
        for node in self._readers:
            self._send(node, {"kind": "input", "data": data})


def _is_mpi_program(name: str) -> bool:
    """Whether a program is linked to MPI. The library's name would be near the file's start."""
    for folder in [""] if "/" in name else os.get_exec_path():
        path = os.path.join(folder, name)
        if os.path.isfile(path):
            with contextlib.suppress(OSError), open(path, "rb") as program:
                return bool(_MPI_LIBRARY.search(program.read(_LINKS_BYTES)))
    return False


def _say(text: str) -> None:
    with contextlib.suppress(OSError):
        os.write(2, os.fsencode(f"srun: {text}\n"))
