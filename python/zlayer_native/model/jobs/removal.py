"""Which jobs `job rm --owner` and `--ended` remove."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

#: Codes of the refusals that say that a job has gone, or has changed, since it was chosen.
OVERTAKEN = ("job_not_found", "revision_mismatch")


def removals(
    jobs: Iterable[Mapping[str, Any]], owner: str | None, ended: bool
) -> dict[str, dict[str, int]]:
    """Return the names of the chosen jobs, each with the parameters of its removal.

    One that is chosen because it has ended must stay if it has been started again meanwhile.
    """
    return {
        job["name"]: {"if_revision": job["revision"]} if ended else {}
        for job in jobs
        if owner in (None, job.get("owner"))
        if not (ended and (job["active_runs"] or job["schedule"]))
    }
