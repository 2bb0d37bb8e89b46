"""Limits the open streams of each caller, and ends them when their token is revoked."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NoReturn

from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.auth import ApiToken, Scope

#: The limits of one project, and of all non-administrators together, as multiples of one token's.
PROJECT_FACTOR, SHARED_FACTOR = 2, 3
#: Seconds between two checks of a stream's token.
CHECK_SECS = 1.0


class OpenStreams:
    """Counts the open streams of one kind, so that no token or project crowds out the others.

    An administrator of the whole cluster is limited only by the streams of the same token.

    Args:
        status: HTTP status of a refusal.
    """

    def __init__(self, status: int) -> None:
        self._status = status
        self._open: Counter[str] = Counter()

    def __len__(self) -> int:
        return sum(count for subject, count in self._open.items() if subject.startswith("token "))

    @contextmanager
    def counted(self, token: ApiToken, token_max: int) -> Iterator[None]:
        """Count a stream while the block runs. One token may have `token_max`.

        Raises:
            Problem: a limit is reached.
        """
        limits = {f"token {token.name} has": token_max}
        if token.project is not None:
            limits[f"project {token.project} has"] = token_max * PROJECT_FACTOR
        if token.project is not None or token.scope < Scope.ADMIN:
            limits["the callers that are not administrators have"] = token_max * SHARED_FACTOR
        for subject, limit in limits.items():
            if self._open[subject] >= limit:
                reason = f"{subject} {limit} open streams at this server"
                hint = "close another stream, or ask another server"
                raise Problem(self._status, "too_many_streams", reason, hint)
        increments = Counter(limits.keys())
        self._open += increments
        try:
            yield
        finally:
            self._open -= increments


async def watch_token(check_token: Callable[[], object]) -> NoReturn:
    """Recheck a stream's token periodically, and raise once it is revoked or has expired."""
    while True:
        check_token()
        await asyncio.sleep(CHECK_SECS)
