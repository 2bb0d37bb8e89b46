"""`zlayerd sbatch`: a script for Slurm, run as a job."""

import contextlib
import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand

from zlayer_native.cli import options, output
from zlayer_native.cli.connection_options import ChangingRemote
from zlayer_native.client.following.read_backend import run_of
from zlayer_native.client.http.connection import SERVICE_CHANGE_SECS, Remote
from zlayer_native.errors import ConfigError
from zlayer_native.slurm import arguments
from zlayer_native.slurm.launcher.options import GROUPS
from zlayer_native.slurm.version import version_line
lazy from zlayer_native.cli.verbs.job.waiting import states, wait_for_end
lazy from zlayer_native.cli.verbs.service.display import draw_notes
lazy from zlayer_native.client.generated.documents import JobShown
lazy from zlayer_native.model.jobs import runs
lazy from zlayer_native.slurm.request import Caller, Request
lazy from zlayer_native.slurm.script import SCRIPT_BYTES_MAX, read_script, wrapped
lazy from zlayer_native.slurm.submission import Submission
lazy from zlayer_native.system.files.limited_input import read_limited

app = options.new_app()

#: Failed indices that a message lists.
_LISTED_MAX = 20


class _WithSlurmOptions(TyperCommand):
    """Leaves Slurm's options to the command, which reads them as it reads directives."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        flags = {flag for param in self.params for flag in param.opts if flag.startswith("--")}
        try:
            read = arguments.read_words(args, own=flags)
        except ConfigError as error:
            if not ctx.resilient_parsing:
                ctx.fail(str(error))
            return super().parse_args(ctx, [])
        slurm = [
            f"--{parameter.option.name}"
            + (f"={parameter.value}" if parameter.option.value != "none" else "")
            for parameter in read.given
        ]
        return super().parse_args(ctx, [*read.own, "--", *slurm, "--", *read.rest])


def _honoured_options_help() -> str:
    names = (entry.name for group in GROUPS for entry in group if entry.treatment == "honoured")
    return f"Slurm's options that are honoured: --{', --'.join(names)}."


@app.command(cls=_WithSlurmOptions, epilog=_honoured_options_help())
def sbatch(
    remote: ChangingRemote,
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[SCRIPT [ARGS]]",
            help="The script and its arguments; by default it is read from standard input.",
        ),
    ] = None,
) -> None:
    """Submit a script for Slurm, and print the number of its job.

    The script runs in the current folder, which the nodes must share, with your variables and
    Slurm's, and writes Slurm's output files. Slurm's options may stand in its #SBATCH lines or
    before its name. One that would change what runs and can't be honoured is refused; others are
    named and ignored. The job's name is its number, which `zlayerd job` takes.

    Examples:
        zlayerd sbatch train.sbatch resnet
        zlayerd sbatch --array=1-100%10 --wait sweep.sbatch
        zlayerd sbatch -c 4 --mem 8G --wrap 'make -j4'
        zlayerd sbatch --parsable --dependency=afterok:1234 report.sbatch
    """
    _submit(remote, arguments.read_words(words or []), as_slurm=False)


def main(words: list[str], remote: Remote) -> None:
    """Run the `sbatch` that `zlayerd slurm install` writes.

    Its scripts get the same values as under Slurm, even where `zlayerd sbatch` gives other values.
    """
    line = arguments.read_words(words, own=["--usage"])
    if line.own:
        print(f"Usage: sbatch [OPTIONS] [SCRIPT [ARGS]]\n\n{_honoured_options_help()}")
    else:
        _submit(replace(remote, timeout=SERVICE_CHANGE_SECS), line, as_slurm=True)


def _submit(remote: Remote, line: arguments.CommandLine, *, as_slurm: bool) -> None:
    if "version" in arguments.merged(line.given):
        output.plain_line(version_line())
        return
    request = _read(line, as_slurm=as_slurm)
    with remote.connect() as api:
        submission = Submission(api, request)
        for note in request.notes:
            output.note(f"{'sbatch: ' * as_slurm}warning: {note}")
        if "test-only" in request.given:
            draw_notes(submission.check())
            output.note("the job can be submitted")
            return
        number, response = submission.submit()
        is_quiet = "quiet" in request.given
        if "parsable" in request.given:
            output.plain_line(number)
        elif not is_quiet:
            output.plain_line(f"Submitted batch job {number}")
        sys.stdout.flush()
        draw_notes(response)
        if "wait" in request.given:
            forever = float("inf")
            if is_quiet:
                with contextlib.closing(states(api, number, None, forever)) as jobs:
                    job = next(item for item in jobs if run_of(item)["ended_ms"] is not None)
            else:
                job = wait_for_end(api, number, None, forever, response["notes"])
            raise SystemExit(_report(job, request))


def _read(line: arguments.CommandLine, *, as_slurm: bool) -> Request:
    typed, _, rest = line
    if wrap := arguments.merged(typed).get("wrap"):
        if rest:
            raise wrap.error("can't be combined with a script or arguments")
        script = wrapped(wrap.value)
        rest = ["wrap"]
    else:
        file = rest[0] if rest else "-"
        if file == "-" and sys.stdin is not None and sys.stdin.isatty():
            if as_slurm:
                raise ConfigError("name a script, or use --wrap")
            raise typer.BadParameter("missing; name a script, or use --wrap", param_hint="SCRIPT")
        name = "standard input" if file == "-" else file
        script = read_script(_content(file, name), name)
        script.path = "" if file == "-" else file
        rest = ["sbatch" if file == "-" else file, *rest[1:]]
        if wrap := arguments.merged(script.given).get("wrap"):
            raise wrap.error("is for the command line")
    given = arguments.merged(script.given, arguments.of_variables(os.environ), typed)
    return Request(given, script, rest, Caller.current(as_slurm=as_slurm))


def _content(file: str, name: str) -> bytes:
    try:
        return read_limited(Path(file), SCRIPT_BYTES_MAX)
    except OSError as error:
        raise ConfigError(f"{name}: {error.strerror}") from None


def _report(job: JobShown, request: Request) -> int:
    """Say why a job did not succeed, and return the exit code that Slurm would give.

    That is the highest exit code of the tasks, or 1 if a task failed without exiting.
    """
    number = job["name"]
    run = run_of(job)
    if run["state"] == "succeeded":
        return 0
    output.note(f"{number}: {runs.progress(run)}")
    indices = request.array.indices() if request.array else []
    codes = [1]
    for failure in job["failures"]:
        failed = [index for first, last in failure["tasks"] for index in indices[first : last + 1]]
        listed = ",".join(map(str, failed[:_LISTED_MAX])) + (
            ",…" if len(failed) > _LISTED_MAX else ""
        )
        which = f"array {'indices' if failed[1:] else 'index'} {listed}: " if failed else ""
        output.note(f"{number}: {which}{failure['text']}")
        if isinstance(failure["end"], dict) and "exit" in failure["end"]:
            codes.append(runs.exit_code(failure["end"]))
    if job["failures"]:
        task = job["failures"][0]["example"]["task"]
        output.note(f"`zlayerd job logs {number} {task}` names the output file of a failed task")
    return max(codes)
