"""What `salloc` and `srun` outside a job share: a job that ends with the command that made it."""

import os
import stat
import sys
from collections.abc import Iterable

from zlayer_native.cli import output
from zlayer_native.cli.verbs.job.submitting import Submitted
from zlayer_native.cli.verbs.service.display import draw_notes
from zlayer_native.client.http.client import Api
from zlayer_native.slurm import arguments
from zlayer_native.slurm.request import Caller, Request
from zlayer_native.slurm.script import wrapped
from zlayer_native.slurm.submission import Submission


def allocation_request(name: str, *sources: Iterable[arguments.Given]) -> Request:
    """Return the request for a job with these options and default name, but without a script."""
    given = arguments.merged(*sources, arguments.read_words(["--wait", "--no-requeue"]).given)
    request = Request(given, wrapped("true"), [name], Caller.current(as_slurm=True))
    request.facts["batch"] = "no"
    return request


def submit(api: Api, command: str, request: Request) -> tuple[str, Submitted]:
    """Print the warnings as those of `command`, and create the job; return its number and run."""
    submission = Submission(api, request)
    for note in request.notes:
        output.note(f"{command}: warning: {note}")
    number, answer = submission.submit()
    draw_notes(answer)
    return number, Submitted(1, str(answer["notes"][-1]) if answer["notes"] else "")


def is_input_redirected() -> bool:
    """Return whether standard input is a pipe or a file."""
    mode = os.fstat(0).st_mode if sys.stdin is not None else 0
    return stat.S_ISFIFO(mode) or stat.S_ISREG(mode)
