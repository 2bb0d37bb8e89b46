"""`zlayerd lock` and `zlayerd elect`: run a command while this machine holds a lock."""

import contextlib
import signal
import sys
from collections.abc import Iterator
from typing import Annotated

import typer

from zlayer_native.cli import options, output
from zlayer_native.cli.verbs.values.guarded_command import GuardedCommand
from zlayer_native.client.http.connection import Remote
from zlayer_native.client.http.held_lock import LockTaken, acquire
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.system.processes import exits

_Name = Annotated[
    str,
    typer.Argument(
        metavar="NAME",
        help="Name of the lock or election: 1 to 256 bytes of text.",
    ),
]
_Command = Annotated[
    list[str], typer.Argument(metavar="-- CMD...", help="Command to run, without a shell.")
]
_Ttl = Annotated[
    str,
    options.duration("How long the lock or leadership stays held if this machine dies: 1s to 1h."),
]
_StopTimeout = Annotated[str, options.duration("Time that CMD has to stop before it is killed.")]

app = options.new_app()
elect_app = options.new_app()


@app.command()
def lock(
    remote: Remote,
    name: _Name,
    command: _Command,
    wait: Annotated[
        str | None, options.duration("Maximum time to wait while another process holds the lock.")
    ] = None,
    ttl: _Ttl = "30s",
    stop_timeout: _StopTimeout = "1m",
) -> None:
    """Run a command while holding an exclusive, cluster-wide lock.

    CMD receives a fencing token in ZLAYER_FENCE: a number that increases with each holder. Signals
    are forwarded to CMD, and zlayerd exits with CMD's exit code. Exit code 3 means that the lock
    was lost and CMD was stopped, or that --wait timed out.

    The lock is held until CMD and all processes that it started have exited. If zlayerd is killed,
    or suspended for too long, CMD is stopped before another process gets the lock.

    Example:
        zlayerd lock reports/nightly --wait 10m -- ./report.sh
    """
    limit = None if wait is None else options.seconds(wait, "--wait")
    _run(name, command, limit, ttl, stop_timeout, remote)


@elect_app.command()
def elect(
    remote: Remote,
    name: _Name,
    command: _Command,
    ttl: _Ttl = "15s",
    stop_timeout: _StopTimeout = "1m",
) -> None:
    """Run a command on the elected machine only; the other candidates wait to take over.

    This works like `zlayerd lock`, and uses the same elections as `elect` in the Python API.
    ZLAYER_FENCE contains the election term.

    Example:
        zlayerd elect scheduler -- ./scheduler
    """
    _run(f"elect/{name}", command, None, ttl, stop_timeout, remote)


def _run(
    name: str, command: list[str], wait: int | None, ttl: str, stop_timeout: str, remote: Remote
) -> None:
    ttl_secs = options.seconds(ttl, "--ttl")
    stop_secs = options.seconds(stop_timeout, "--stop-timeout")
    typed, passed = ([word for word in words if word != "--"] for words in (sys.argv, command))
    if typed[len(typed) - len(passed) :] != passed:
        output.note(
            f"options after {command[0]} were taken as zlayerd's own: put those first, and then"
            " -- before the command"
        )
    guard = find_guard()
    with remote.connect(min(remote.timeout, ttl_secs / 3)) as api:
        try:
            with _exit_on_signals():
                held = acquire(api, name, ttl_secs, wait)
        except LockTaken as taken:
            output.note(str(taken))
            raise typer.Exit(exits.DEGRADED) from None
        try:
            code = GuardedCommand(guard, held, command, stop_secs).run()
        finally:
            held.release()
    raise typer.Exit(code)


@contextlib.contextmanager
def _exit_on_signals() -> Iterator[None]:
    """Within the block, make SIGTERM and SIGHUP raise `SystemExit`, so that cleanup runs."""

    def end(number: int, frame: object) -> None:
        sys.exit(128 + number)

    before = {
        number: signal.signal(number, end)
        for number in (signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) != signal.SIG_IGN  # As under nohup.
    }
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
