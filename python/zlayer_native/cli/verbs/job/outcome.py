"""Says how a run has ended, or why it has not."""

import contextlib
from collections.abc import Sequence

from zlayer_native.cli import output
from zlayer_native.cli.output.failures import LINES_READ, FailureReport, explain_hint
from zlayer_native.cli.verbs.job import results
from zlayer_native.cli.verbs.job.display import duration_ms
from zlayer_native.cli.verbs.job.logs import parts
from zlayer_native.cli.verbs.job.scripts import ArrayIndices
from zlayer_native.client.following.read_backend import run_of
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ZLayerError
from zlayer_native.model.jobs import runs
from zlayer_native.model.output.run_reader import RunOutputReader
from zlayer_native.model.text import text
from zlayer_native.model.text.reasons import reasons_in
from zlayer_native.model.workload.remedies import Remedy, remedy_for
lazy from zlayer_native.client.generated.documents import FailureView, JobShown


def report(api: Api, job: JobShown, *, is_attached: bool = False) -> bool:
    """Say on standard error how a run ended; return whether it succeeded.

    Args:
        api: the API.
        job: the job, with that run.
        is_attached: the caller is `zlayerd run`, which has options instead of a file, and fetches
            and lists the results itself.
    """
    name, run = job["name"], run_of(job)
    took = "" if run["started_ms"] is None else f" ({text.span(duration_ms(run))})"
    summary = reasons_in(f"{name}: {runs.progress(run)}{took}")
    failures = _failure_lines(job)
    lines = [*failures, *summary] if run["state"] == "failed" else [*summary, *failures]
    lines += [f"{name}: {line}" for line in runs.avoided_texts(job["run"], job.get("avoided", ()))]
    ending = FailureReport(lines[0], reasons=lines[1:])
    if run["state"] == "failed" and failures:
        _add_output(api, job, ending, as_options=is_attached)
    hint, ending.hint = ending.hint, ""
    ending.print()
    if run.get("outputs") and not is_attached:
        which = _run_option(job)
        output.note(f"`zlayerd job get {name}{which}` downloads the outputs")
    if not is_attached:
        results.note(name, run, is_newest=not _run_option(job))
    if hint:
        output.note(f"hint: {hint}")
    return run["state"] == "succeeded"


def unfinished(api: Api, job: JobShown, prefix: str) -> FailureReport:
    """Describe a run that has not ended in time. `prefix` begins the first line."""
    name, run = job["name"], run_of(job)
    cause, *reasons = reasons_in(f"{prefix}{runs.progress(run)}")
    late = FailureReport(cause, reasons=[*_failure_lines(job), *reasons, "the run continues"])
    if job["failures"]:
        _add_output(api, job, late, as_options=False)
    elif remedy := _remedy(job, cause, (), as_options=False):
        late.remedy, late.hint = remedy, explain_hint("job", remedy)
    elif run["pending"] and not run["running"]:
        late.hint = f"`zlayerd job ps {name} --why` gives the reason for each node"
    else:
        late.hint = f"`zlayerd job ps {name}` shows its tasks"
    return late


def _failures(job: JobShown) -> list[FailureView]:
    """Return the failures by frequency. Ranks of a gang that another rank stopped come last."""
    return sorted(job["failures"], key=lambda failure: failure["text"].startswith("rank "))


def _failure_lines(job: JobShown) -> list[str]:
    indices = ArrayIndices(job)
    lines = []
    for failure in _failures(job):
        of_array = f" (array index {indices.of_failure(failure)})" if indices else ""
        lines += reasons_in(f"{job['name']}: {runs.failure_text(failure)}{of_array}")
    return lines


def _add_output(api: Api, job: JobShown, failed: FailureReport, *, as_options: bool) -> None:
    """Add the last output of a failed task, a fix and the next command."""
    failure = _failures(job)[0]
    name, task, which = job["name"], failure["example"]["task"], _run_option(job)
    failed.writer, failed.output = f"{name}.{task}", _last_lines(api, job, task)
    failed.remedy = _remedy(job, failure["text"], failed.output, as_options=as_options)
    if failed.remedy and not as_options:
        failed.hint = explain_hint("job", failed.remedy)
    elif failed.output:
        failed.hint = f"`zlayerd job logs {name} {task}{which}` shows the whole output of this task"
    else:
        failed.hint = f"`zlayerd job ps {name}{which}` shows the tasks"


def _remedy(job: JobShown, cause: str, lines: Sequence[str], *, as_options: bool) -> Remedy | None:
    if job["temporary"] and not as_options:  # No file declares it, so there is no key to change.
        return None
    return remedy_for(cause, lines, job["spec"], as_options=as_options)


def _last_lines(api: Api, job: JobShown, task: int) -> list[str]:
    number = run_of(job)["run"]
    reader = RunOutputReader(follow=False, run=number, task=task, since_ms=0, tail=LINES_READ)
    lines = []
    with contextlib.suppress(ZLayerError):  # The failure is reported without its output.
        for part in parts(api, job["name"], reader, follow=False):
            for block in reader.take(part):
                if block["stream"] in ("stdout", "stderr"):
                    lines += block["text"].splitlines()
    return lines


def _run_option(job: JobShown) -> str:
    """Return the option that selects the job's run; nothing for the newest."""
    number = run_of(job)["run"]
    return "" if all(item["run"] <= number for item in job["runs"]) else f" --run {number}"
