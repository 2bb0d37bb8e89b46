"""`scancel`: cancels jobs or tasks of arrays, or signals them."""

from zlayer_native.errors import ApiError, ConfigError, Refused
from zlayer_native.slurm import launching, values
from zlayer_native.slurm.arguments import Given, quoted
from zlayer_native.slurm.commands.changes import change_each, task_batches
from zlayer_native.slurm.commands.context import Context
from zlayer_native.slurm.commands.rows import Job, Row
from zlayer_native.slurm.commands.selection import INVALID_ID, Selection, read_ids
from zlayer_native.slurm.commands.states import UNFINISHED, read_states
from zlayer_native.slurm.commands.syntax import CommandLine, Syntax
from zlayer_native.slurm.launcher.options import BY_NAME

_FILTERS = ("user", "me", "name", "state", "partition", "account", "qos", "nodelist")
_SIGKILL = 9

SYNTAX = Syntax(
    "scancel [ID...]",
    "Cancel jobs such as 41, 42_3 or 42_[5-9], or those of your jobs that match the options.",
    {
        "-u --user=NAME $SCANCEL_USER": "the jobs of this user",
        "--me": "your jobs",
        "-n --name --jobname=NAME $SCANCEL_NAME": "only jobs with this name",
        "-t --state=STATE $SCANCEL_STATE": "only PENDING or RUNNING jobs",
        "-p --partition=NAME $SCANCEL_PARTITION": "only this partition",
        "-A --account=NAME $SCANCEL_ACCOUNT": "only this account",
        "-q --qos=NAME $SCANCEL_QOS": "only this value of --qos",
        "-w --nodelist=NODES": "only jobs on these nodes",
        "-s --signal=SIGNAL": "send this signal to the steps of srun, and cancel nothing",
        "-b --batch": "send the signal to the script alone",
        "-f --full": "send the signal to the script, its children and the steps",
        "-Q --quiet": "do not warn of unknown jobs",
        "-v --verbose": "name each job",
    },
)


def run(line: CommandLine, context: Context) -> list[str]:
    """Cancel or signal. As under Slurm, cancelling a job that is gone is no error."""
    ids = read_ids(line.words)
    signal = _read_signal(line)
    if not ids and not any(name in line for name in _FILTERS):
        raise ConfigError("No job identification provided: name a job, or use --me or --name")
    states = read_states(line.items("state") or ["all"]) & UNFINISHED
    selection = Selection(context, line, ids)
    if not ids and not selection.users:
        selection.users = {context.user}
    rows = selection.rows(states, 0 if ids else None)
    if "name" in line:  # `scancel` takes one name, whereas `squeue` takes a comma-separated list.
        rows = [row for row in rows if row.job.name == line.text("name")]
    if not ids:
        rows = _without_namesakes(rows, selection, context)

    def cancel(job: Job, selected: list[Row]) -> None:
        is_whole = selection.is_whole(job) and "state" not in line and "nodelist" not in line
        for batch in task_batches(() if is_whole else selected):
            try:
                context.api().jobs_cancel(job.number, {**batch, "now": True} if signal else batch)
            except ApiError as error:
                if error.code != "job_not_found":  # The job was removed after it was listed.
                    raise

    is_cancel = signal in (None, _SIGKILL)
    for row in rows if "verbose" in line else ():
        context.warn(f"{'Terminating' if is_cancel else f'Signal {signal} to'} job {row.id}")
    if is_cancel:
        change_each(rows, cancel)
        if selection.missing and "quiet" not in line:
            context.warn(f"warning: {INVALID_ID}: {', '.join(selection.missing)}")
    else:
        _send_signal(str(signal), line, rows, selection, context)
    return []


def _read_signal(line: CommandLine) -> int | None:
    if "signal" not in line:
        return None
    text = line.text("signal")
    invalid = ConfigError(f"--signal: expected a name such as USR1 or a number, got {quoted(text)}")
    if not text.isalnum():
        raise invalid
    try:
        return values.early_signal(Given(BY_NAME["signal"], text, "")).number
    except ConfigError:
        raise invalid from None


def _without_namesakes(rows: list[Row], selection: Selection, context: Context) -> list[Row]:
    """Drop jobs that have the caller's login name, but were submitted with another token."""
    jobs = {row.job for row in rows if row.job.user == context.user}
    if others := {job for job in jobs if job.owner != selection.token}:
        tokens = ", ".join(sorted({job.owner for job in others}))
        context.warn(f"warning: the jobs of other tokens ({tokens}) are left alone; name their ids")
    return [row for row in rows if row.job not in others]


def _send_signal(
    signal: str, line: CommandLine, rows: list[Row], selection: Selection, context: Context
) -> None:
    command = launching.signal_command(
        signal, "full" if "full" in line else "batch" if "batch" in line else "steps"
    )

    def send(job: Job, selected: list[Row]) -> None:
        problems = []
        for row in selected:
            try:
                if context.execute(f"{job.number}.{row.tasks[0] if row.tasks else 0}", command):
                    problems.append(f"{row.id} did not get the signal")
            except Refused as error:
                # The task has just ended. Go on, so that the other tasks get the signal.
                problems.append(f"{row.id} did not get the signal: {error}")
        if problems:
            raise Refused("; ".join(problems), code="failed")

    running = [row for row in rows if row.state != "PENDING"]
    change_each(running, send)
    if selection.missing:
        raise ConfigError(f"{INVALID_ID}: {', '.join(selection.missing)}")
    if idle := sorted(selection.ids.keys() - {row.job.number for row in running}):
        raise Refused(f"not running, so not signalled: {', '.join(idle)}", code="not_running")
