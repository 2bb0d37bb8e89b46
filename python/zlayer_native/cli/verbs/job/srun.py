"""`srun` outside a job: submits a job as `sbatch` does, and follows it as `zlayerd run` does."""

from __future__ import annotations

import os
import stat
import sys

from zlayer_native.cli import output
from zlayer_native.cli.verbs.inside.signals import Signals
from zlayer_native.cli.verbs.inside.unused_input import has_unused_input
from zlayer_native.cli.verbs.job.attached import AttachedRun, InteractiveRun
from zlayer_native.cli.verbs.job.submitting import Submitted
from zlayer_native.cli.verbs.service.display import draw_notes
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS, Remote
from zlayer_native.client.slurm import arguments
from zlayer_native.client.slurm.launcher import srun_options
from zlayer_native.client.slurm.launcher.plan import Refusal
from zlayer_native.client.slurm.request import Caller, Request
from zlayer_native.client.slurm.script import wrapped
from zlayer_native.client.slurm.submission import Submission
from zlayer_native.errors import ConfigError


def srun(words: list[str], remote: Remote) -> int:
    """Run a command in a new job, and return its exit code."""
    try:
        options = srun_options.Options(words, {})
    except Refusal as refusal:
        raise ConfigError(str(refusal)) from None
    if "help" in options.given:
        print(srun_options.usage())
        return 0
    request = _request(options)
    has_terminal = "pty" in options.given
    is_interactive = has_terminal or (_is_input_redirected() and not request.keys.get("gang"))
    request.keys["interactive" if is_interactive else "wait_for_reader"] = True
    if not is_interactive and has_unused_input():
        request.notes.append("input is not passed to a job on several nodes; use --input=FILE")
    signals = Signals()
    with remote.connect(SERVICE_CHANGE_SECS) as api, signals.handled():
        submission = Submission(api, request)
        for note in request.notes:
            output.note(f"srun: warning: {note}")
        number, answer = submission.submit()
        draw_notes(answer)
        new = Submitted(1, str(answer["notes"][-1]) if answer["notes"] else "")
        if not is_interactive:
            return AttachedRun(api, number, new, count=1, label=False, is_slurm=True).follow(
                signals
            )
        input_options = {"has_input": sys.stdin is not None, "has_terminal": has_terminal}
        return InteractiveRun(api, number, new, is_slurm=True, **input_options).follow(signals)


def _request(options: srun_options.Options) -> Request:
    """Build an `sbatch` request from the job's options; its script runs `srun` with the others."""
    if "jobid" in options.given:
        raise ConfigError(
            "--jobid: enter a running job with `zlayerd exec NAME.0 -- COMMAND`, where NAME is its"
            " number; add -it for a shell"
        )
    of_job = [
        "--wait",
        "--no-requeue",
        *options.words_of(f"{srun_options.OF_BOTH} {srun_options.OF_JOB}"),
    ]
    given = arguments.merged(arguments.read_words(of_job).given)
    request = Request(given, wrapped("true"), options.command[:1], Caller.current(as_slurm=True))
    request.keys["requeue_on"] = []
    request.facts["batch"] = "no"
    if "pty" not in options.given:
        request.plan["command"] = [
            "srun",
            *options.words_of(srun_options.OF_STEP),
            "--",
            *options.command,
        ]
    elif request.keys.get("gang"):
        raise ConfigError("--pty: a terminal is for a job on one node")
    elif unusable := options.words_of("output error input label"):
        raise ConfigError(f"--pty: can't be combined with {unusable[0].partition('=')[0]}")
    else:
        request.plan["command"] = options.command
    return request


def _is_input_redirected() -> bool:
    mode = os.fstat(0).st_mode if sys.stdin is not None else 0
    return stat.S_ISFIFO(mode) or stat.S_ISREG(mode)
