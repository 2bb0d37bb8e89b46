"""`salloc`: runs a command or a shell on the first node of a new job, where `srun` starts steps."""

import functools
import os
import posixpath
import time

from zlayer_native.cli import output
from zlayer_native.cli.verbs.inside.signals import Signals
from zlayer_native.cli.verbs.inside.terminal import converse
from zlayer_native.cli.verbs.job.allocation import allocation_request, is_input_redirected, submit
from zlayer_native.cli.verbs.job.attached import AttachedRun, InteractiveRun
from zlayer_native.client.following.read_backend import RETRY_SECS, run_of
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS, Remote
from zlayer_native.client.inside.targets import Target
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.slurm import arguments, launching
from zlayer_native.slurm.launcher.command_line import help_text
lazy from zlayer_native.client.generated.documents import LaneView

_SUMMARY = (
    "Allocate resources, and run a command or your shell on the first of the nodes. There, srun"
    " starts steps. The allocation ends with the command."
)


def salloc(words: list[str], remote: Remote) -> int:
    """Run a command in a new job, and return its exit code."""
    typed, _, command = arguments.read_words(words, command="salloc")
    if "help" in arguments.merged(typed):
        print(help_text("salloc", "[COMMAND [ARGS]]", _SUMMARY))
        return 0
    if command[:1] == [":"]:
        raise ConfigError("heterogeneous jobs are not supported; allocate each part alone")
    if command[:1] == [""]:
        raise ConfigError("the command is empty; leave it out to get a shell")
    request = allocation_request("interactive", arguments.of_variables(os.environ, "salloc"), typed)
    # The node may have the shell in another folder.
    shell = posixpath.basename(os.environ.get("SHELL", "")) or "bash"
    request.plan["command"] = command or [shell]
    has_terminal = os.isatty(0) and (os.isatty(1) or not command)
    has_input = os.isatty(0) or is_input_redirected()
    request.plan["awaits_caller"] = has_input
    if not request.keys.get("gang") or not has_input:
        request.keys["interactive" if has_input else "wait_for_reader"] = True

    def say(event: str) -> None:
        if "quiet" not in request.given:
            output.note(f"salloc: {event} job allocation {number}")

    signals = Signals()
    with remote.connect(SERVICE_CHANGE_SECS) as api, signals.handled():
        number, new = submit(api, "salloc", request)
        if has_input:
            kind = _EnteredGang if request.keys.get("gang") else InteractiveRun
            run: AttachedRun = kind(
                api, number, new, has_input=True, has_terminal=has_terminal, is_slurm=True
            )
        else:
            run = AttachedRun(api, number, new, count=1, label=False, is_slurm=True)
        code = run.follow(signals, on_start=lambda: say("Granted"))
    say("Relinquishing")
    return code


class _EnteredGang(InteractiveRun):
    """A gang can't be interactive, so its command runs beside its first task, as with `exec`."""

    def _converse(self, lane: LaneView) -> None:
        execute = functools.partial(converse, self._api, Target.of(self._name, lane), "exec")
        wait, enter = launching.entering_commands()
        # The worker may not have started the task yet. Read no input until it has.
        while run_of(self._api.jobs_show(self._name, max_lanes=0))["state"] == "running":
            try:
                is_ready = execute(wait, has_input=False, has_terminal=False) == 0
            except ZLayerError as error:
                if getattr(error, "code", "") != "not_running":
                    raise
                is_ready = False
            if is_ready:
                execute(enter, **self._how)
                return
            time.sleep(RETRY_SECS)
