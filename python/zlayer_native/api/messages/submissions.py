"""Parses the headers that group several requests into one `apply` operation."""

import time
from dataclasses import replace

from starlette.requests import Request

from zlayer_native.api.messages.parsing import whole_number
from zlayer_native.model.applications.submission import (
    AGE_HEADER,
    ID_HEADER,
    NUMBER_MAX,
    Submission,
)


def submission_of(request: Request, *, dry_run: bool) -> Submission:
    """Return the `apply` operation that a request belongs to; a new one without the headers.

    A dry run with the age header is the preflight check of a real apply, so its submission does not
    count as a dry run.
    """
    apply_id, age_ms = (_integer_header(request, header) for header in (ID_HEADER, AGE_HEADER))
    submission = Submission(
        started=time.monotonic() - (age_ms or 0) / 1000, is_dry_run=dry_run and age_ms is None
    )
    return submission if apply_id is None else replace(submission, id=apply_id)


def _integer_header(request: Request, header: str) -> int | None:
    text = request.headers.get(header)
    return None if text is None else whole_number(header, text, 0, NUMBER_MAX)
