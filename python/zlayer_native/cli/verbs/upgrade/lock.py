"""The cluster's lock that lets only one upgrade run at a time."""

from __future__ import annotations

import contextlib
import os
import platform
import secrets
import threading
from collections.abc import Iterator
from http import HTTPStatus

from zlayer_native.cli import output
from zlayer_native.cli.verbs.upgrade.daemons import retried, wait_for
from zlayer_native.cli.verbs.upgrade.static_nodes import is_static
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError

#: Every release must use this name, so that the commands of different releases exclude each other.
_NAME = "zlayerd/upgrade"
_TTL_SECS, _RENEW_SECS = 30, 3
#: Seconds to wait for the lock. The claim of a killed command expires within this time.
_WAIT_SECS = _TTL_SECS + 10
_OWNER_BYTES_MAX = 128


class UpgradeLock:
    """This command's claim on the cluster.

    Unlike `HeldLock`, the claim may lapse and be taken again: the upgrade restarts the server
    through which it renews. `confirm` must therefore precede each change.
    """

    def __init__(self, api: Api) -> None:
        self._api = api.everywhere().within(_TTL_SECS / 3).repeatable()
        self._holder = secrets.token_hex(16)
        self._fence: int | None = None
        self._ended = threading.Event()

    @contextlib.contextmanager
    def held(self, *, dry_run: bool) -> Iterator[None]:
        """Hold the lock during the block. A dry run, and any run in mode `static`, only warns.

        Raises:
            ApiError: another upgrade is running.
        """
        if is_static(retried(self._api.servers_index)):
            output.note("warning: mode static has no locks; make sure that no other upgrade runs")
            yield
            return
        if dry_run:
            if rival := retried(self._describe_rival):
                output.note(f"warning: {rival}")
            yield
            return
        if rival := retried(self._acquire):
            output.note(f"waiting up to {_WAIT_SECS} s: {rival}")
            if rival := wait_for(self._acquire, _WAIT_SECS):
                raise _refusal(rival)
        threading.Thread(target=self._keep_renewing, daemon=True).start()
        try:
            yield
        finally:
            self._ended.set()
            with contextlib.suppress(ApiError):  # The claim then expires.
                self._api.locks_release(_NAME, fence=self._fence)

    def confirm(self) -> None:
        """Renew the claim, or take the lock again if the claim has expired.

        Raises:
            ApiError: another upgrade has taken the lock.
        """
        if self._fence is None or retried(self._renew):
            return
        if rival := retried(self._acquire):
            raise _refusal(f"this command has lost its lock, and {rival}")

    def _acquire(self) -> str:
        """Try to take the lock; return what prevents that, or an empty text on success."""
        name = f"{platform.node() or 'localhost'}:{os.getpid()}"
        owner = name.encode(errors="replace")[-_OWNER_BYTES_MAX:].decode(errors="ignore")
        try:
            claim = self._api.locks_acquire(
                _NAME, {"holder": self._holder, "owner": owner, "ttl_ms": _TTL_SECS * 1000}
            )
        except ApiError as error:
            if error.code != "lock_held":
                raise
            return self._describe_rival() or "another upgrade is ending"
        self._fence = claim["fence"]
        return ""

    def _describe_rival(self) -> str:
        for lock in self._api.locks_index()["items"]:
            if lock["name"] == _NAME:
                return f"another upgrade is running, as process {lock['owner']}"
        return ""

    def _renew(self) -> bool:
        return self._api.locks_renew(_NAME, {"fence": self._fence or 0})["claim"] == "held"

    def _keep_renewing(self) -> None:
        while not self._ended.wait(_RENEW_SECS):
            with contextlib.suppress(ApiError):
                self._renew()


def _refusal(message: str) -> ApiError:
    hint = "wait until that command has ended"
    return ApiError(message, status=HTTPStatus.CONFLICT, code="lock_held", hint=hint)
