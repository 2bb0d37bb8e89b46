"""The id and the start time of one `apply`, which may take several requests."""

import os
import time
from dataclasses import dataclass, field

lazy from zlayer_native.model.generated import services

#: The headers with a submission's id and age.
ID_HEADER, AGE_HEADER = "zlayer-apply-id", "zlayer-apply-age-ms"

#: The largest id or age: the largest integer that every JSON parser represents exactly.
NUMBER_MAX = (1 << 53) - 1


def _new_id() -> int:
    return int.from_bytes(os.urandom(8)) & NUMBER_MAX


@dataclass(frozen=True)
class Submission:
    """One apply. The leader refuses it if it would overwrite a change that was submitted later.

    Machines pass on its age instead of a timestamp, so their clocks need not agree.

    Attributes:
        id: the same in all of its requests, which share their look-ups of image tags.
        started: when it was submitted, by `time.monotonic`.
        is_dry_run: the whole apply is a dry run, so it conflicts with nothing.
    """

    id: int = field(default_factory=_new_id)
    started: float = field(default_factory=time.monotonic)
    is_dry_run: bool = False

    def headers(self) -> dict[str, str]:
        """Return the headers of an HTTP request that is sent now."""
        age = {} if self.is_dry_run else {AGE_HEADER: str(self._age_ms())}
        return {ID_HEADER: str(self.id), **age}

    def for_core(self) -> services.Submission | None:
        """Return the field `submission` of a request that goes to the core now."""
        return None if self.is_dry_run else {"id": self.id, "age_ms": self._age_ms()}

    def _age_ms(self) -> int:
        return int((time.monotonic() - self.started) * 1000)
