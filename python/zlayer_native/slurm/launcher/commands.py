"""Slurm's commands inside a job. Requests about the job itself need no server or token."""

from __future__ import annotations

import os
import signal
import sys
from typing import TYPE_CHECKING

from zlayer_native.slurm.launcher.environment import read_variables
from zlayer_native.slurm.launcher.folder import open_socket
from zlayer_native.slurm.launcher.hostlists import expand
from zlayer_native.slurm.launcher.plan import Refusal

if TYPE_CHECKING:
    from zlayer_native.slurm.launcher.messages import Kind, Message, Whom

_CLIENT = "zlayer_native.cli.slurm"
#: The internal options of `salloc` that run the two ends in `entering.py`.
HOLD, ENTER = "--hold-for-caller", "--enter-as-caller"


def main(name: str, words: list[str], folder: str, python: str) -> int:
    """Run a Slurm command inside the job whose launcher owns `folder`.

    `python` is the interpreter with which the job was submitted.
    """
    if (code := run_locally(name, words, folder)) is not None:
        return code
    for client in ([python, "-P", "-m", _CLIENT], ["zlayerd", "slurm"]):
        try:
            os.execvpe(client[0], [*client, name, *words], read_variables())  # noqa: S606
        except (OSError, ValueError):
            continue
    return _fail(name, "this needs the command zlayerd, which is not on the job's PATH")


def run_locally(name: str, words: list[str], folder: str | None) -> int | None:
    """Run a command and return its exit code; None if it must be sent to a server instead."""
    try:
        if name == "scontrol" and words[:2] in (["show", "hostnames"], ["show", "hostname"]):
            return _show_hostnames(words[2:])
        if not folder or words in (["--version"], ["-V"]):
            return None
        if name == "srun":
            from zlayer_native.slurm.launcher.srun import srun

            return srun(words, folder)
        if name == "salloc" and words[:1] in ([HOLD], [ENTER]):
            from zlayer_native.slurm.launcher.entering import enter, hold

            return hold(words[1:], folder) if words[0] == HOLD else enter(folder)
        if name == "scontrol" and words[:-1] == ["requeue"]:
            return _request(folder, {"kind": "requeue", "job": words[1]})
        return _scancel(words, folder) if name == "scancel" else None
    except Refusal as refusal:
        return _fail(name, str(refusal))


def _fail(name: str, reason: str) -> int:
    print(f"{name}: error: {reason}", file=sys.stderr)
    return 1


def _show_hostnames(lists: list[str]) -> int:
    try:
        names = expand(",".join(lists) or os.environ.get("SLURM_JOB_NODELIST", ""))
    except ValueError as error:
        raise Refusal(str(error)) from None
    if not names:
        raise Refusal("name a list of nodes, such as gpu[1-4]")
    # One write, because `head` may exit early.
    sys.stdout.write("".join(f"{name}\n" for name in names))
    return 0


def _scancel(words: list[str], folder: str) -> int | None:
    import getopt

    try:
        pairs, jobs = getopt.gnu_getopt(words, "s:bf", ["signal=", "batch", "full"])
    except getopt.GetoptError:
        return None
    if len(jobs) != 1:
        return None
    given = {flag.lstrip("-")[0]: value for flag, value in pairs}
    text = given.get("s", "KILL").upper().removeprefix("SIG")
    number = int(text) if text.isdecimal() else signal.Signals.__members__.get(f"SIG{text}", 0)
    if number not in signal.valid_signals():
        raise Refusal(f"--signal: expected a signal such as USR1, got {text[:60]!r}")
    whom: Whom = "full" if "f" in given else "batch" if "b" in given else "steps"
    kind: Kind = "signal" if "s" in given else "cancel"
    return _request(folder, {"kind": kind, "job": jobs[0], "number": number, "whom": whom})


def _request(folder: str, request: Message) -> int | None:
    from zlayer_native.slurm.launcher.channel import Channel
    from zlayer_native.slurm.launcher.loop import Loop

    # Block signals: the requested one may reach this process too, and the caller checks the exit
    # code.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    loop = Loop()
    answers: list[Message] = []
    channel = Channel(loop, open_socket(folder), lambda _, response: answers.append(response))
    channel.send(request)
    loop.run_until(lambda: answers)
    channel.close()
    if answers[0]["kind"] == "accepted":
        return 0
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    if answers[0]["kind"] == "elsewhere":
        return None
    raise Refusal(answers[0].get("why", "the job has ended"))
