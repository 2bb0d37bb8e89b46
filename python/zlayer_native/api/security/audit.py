"""The audit log of writes, sensitive reads, and requests without a valid token."""

import asyncio
import time
from collections.abc import Callable

from starlette.types import Scope as AsgiScope

from zlayer_native.api.messages.problem import sanitize_text
from zlayer_native.api.security.auth import ApiToken
from zlayer_native.system.log import get_logger

#: Maximum length of a path in an audit line. The API's own paths have about 60 characters.
_PATH_CHARACTERS_MAX = 200

#: Burst and rate of lines for requests without a valid token. A user's few mistakes are all logged,
#: while a flood gets one line a second and a count.
_UNKNOWN_BURST, _UNKNOWN_PER_SECOND = 20, 1.0
#: Seconds after which the suppressed requests are reported in a summary line.
_SUMMARY_SECS = 10.0

#: A repeated read is logged once in this many seconds. Following a log polls twice a second.
_SAME_READ_SECS = 60.0
#: Maximum number of reads that are remembered to detect repeats, at about 200 bytes each.
_READS_MAX = 10_000

_READS = frozenset({"GET", "HEAD", "OPTIONS"})

_audit = get_logger("zlayer.audit")


class Audit:
    """Writes audit lines, at a limited rate for callers without a valid token.

    An authenticated request is logged if it is a write, or if its route sets
    `scope["state"]["is_audited"]`; the same read from the same address is logged once a minute. A
    request without a valid token is logged if it is a write or is rejected.
    """

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._budget = float(_UNKNOWN_BURST)
        self._refilled_at = monotonic()
        self._suppressed = 0
        self._summary: asyncio.TimerHandle | None = None
        #: The reads that have been logged since `_reads_began`.
        self._reads: set[tuple[object, ...]] = set()
        self._reads_began = monotonic()

    def note(self, scope: AsgiScope, status: int, code: str, seconds: float) -> None:
        """Log a finished request, if it is audited."""
        state = scope["state"]
        token: ApiToken | None = state.get("token")
        is_write = scope["method"] not in _READS
        if token is None:
            if (is_write or status == 401) and self._may_log_unauthenticated():
                self._write(scope, token, status, code, seconds)
        elif is_write or (state.get("is_audited") and self._is_new_read(scope, token, status)):
            self._write(scope, token, status, code, seconds)

    def _is_new_read(self, scope: AsgiScope, token: ApiToken, status: int) -> bool:
        now = self._monotonic()
        if now - self._reads_began >= _SAME_READ_SECS or len(self._reads) >= _READS_MAX:
            self._reads, self._reads_began = set(), now
        host = (scope.get("client") or ("",))[0]
        read = (token.name, host, scope["path"], scope["state"].get("project"), status)
        is_new = read not in self._reads
        self._reads.add(read)
        return is_new

    def _may_log_unauthenticated(self) -> bool:
        now = self._monotonic()
        filled = self._budget + (now - self._refilled_at) * _UNKNOWN_PER_SECOND
        self._budget, self._refilled_at = min(float(_UNKNOWN_BURST), filled), now
        if self._budget >= 1:
            self._budget -= 1
            return True
        self._suppressed += 1
        if self._summary is None:
            loop = asyncio.get_running_loop()
            self._summary = loop.call_later(_SUMMARY_SECS, self._summarize)
        return False

    def _summarize(self) -> None:
        _audit.warning("refused", requests=self._suppressed, seconds=_SUMMARY_SECS, actor="-")
        self._suppressed, self._summary = 0, None

    def _write(
        self, scope: AsgiScope, token: ApiToken | None, status: int, code: str, seconds: float
    ) -> None:
        client, project = scope.get("client"), scope["state"].get("project")
        _audit.info(
            "read" if scope["method"] in _READS else "write",
            actor=token.name if token is not None else "-",
            scope=token.scope.name.lower() if token is not None else "-",
            client=f"{client[0]}:{client[1]}" if client else "-",
            method=scope["method"],
            path=sanitize_text(scope["path"], _PATH_CHARACTERS_MAX),
            **({"project": project} if project else {}),
            status=status,
            code=scope["state"].get("code", code),
            ms=round(seconds * 1000, 1),
        )
