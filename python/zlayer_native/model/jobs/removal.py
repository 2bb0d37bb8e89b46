"""Which jobs `job rm --owner` and `--ended` remove."""

from collections.abc import Iterable

lazy from zlayer_native.model.generated.jobs import JobSummary

#: Refusal codes which mean that a job was removed or changed after it was selected.
OVERTAKEN = ("job_not_found", "revision_mismatch")


def removals(
    jobs: Iterable[JobSummary], owner: str | None, ended: bool
) -> dict[str, dict[str, int]]:
    """Return the names of the selected jobs, each with the parameters of its removal.

    A job that is selected because it has ended must be kept if it was started again meanwhile.
    """
    return {
        job["name"]: {"if_revision": job["revision"]} if ended else {}
        for job in jobs
        if owner in (None, job.get("owner"))
        if not (ended and (job["active_runs"] or job["schedule"]))
    }
