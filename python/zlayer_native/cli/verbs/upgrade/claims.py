"""Where an upgrade keeps its claim: in a lock of the cluster, or on the servers' machines."""

import os
import platform
import secrets
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol

from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.machines import Machines, MachineUnavailable
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError

#: Seconds for which a claim lasts without a renewal.
TTL_SECS = 30
#: Every release must use this name, so that the commands of different releases exclude each other.
_NAME = "zlayerd/upgrade"
_OWNER_BYTES_MAX = 128


class Claim(Protocol):
    """A claim that one command has at a time, and renews every `renew_secs`."""

    renew_secs: float

    def acquire(self) -> str:
        """Try to take the claim; return what prevents that, or an empty text on success."""

    def renew(self) -> bool:
        """Extend the claim, and return whether this command still has it."""

    def release(self) -> None:
        """Give up the claim, if this command has it."""

    def describe_rival(self) -> str:
        """Name the other command that has the claim; empty if there is none."""


class ClusterClaim:
    """A `Claim` on a lock of the cluster."""

    renew_secs = 3.0

    def __init__(self, api: Api) -> None:
        self._api = api.everywhere().within(TTL_SECS / 3).repeatable()
        self._holder = secrets.token_hex(16)
        self._fence: int | None = None

    def acquire(self) -> str:  # noqa: D102 - see Claim
        try:
            claim = self._api.locks_acquire(
                _NAME, {"holder": self._holder, "owner": _owner(), "ttl_ms": TTL_SECS * 1000}
            )
        except ApiError as error:
            if error.code != "lock_held":
                raise
            return self.describe_rival() or "another upgrade is ending"
        self._fence = claim["fence"]
        return ""

    def renew(self) -> bool:  # noqa: D102 - see Claim
        return self._api.locks_renew(_NAME, {"fence": self._fence or 0})["claim"] == "held"

    def release(self) -> None:  # noqa: D102 - see Claim
        if self._fence is not None:
            self._api.locks_release(_NAME, fence=self._fence)

    def describe_rival(self) -> str:  # noqa: D102 - see Claim
        locks = self._api.locks_index()["items"]
        return _running(next((lock["owner"] for lock in locks if lock["name"] == _NAME), ""))


class MachineClaim:
    """A `Claim` on each server's machine. It needs no daemon, so it also guards a repair."""

    renew_secs = 10.0

    def __init__(self, machines: Machines, servers: Sequence[Daemon]) -> None:
        self._machines, self._servers = machines, sorted(servers, key=lambda server: server.id)
        self._holder = secrets.token_hex(16)

    def acquire(self) -> str:  # noqa: D102 - see Claim
        # In order, so that of two commands that start together, only one passes the first machine.
        rivals = (self._claim(server, TTL_SECS) for server in self._servers)
        return _running(next(filter(None, rivals), ""))

    def renew(self) -> bool:  # noqa: D102 - see Claim
        return not self._claim_all(TTL_SECS)

    def release(self) -> None:  # noqa: D102 - see Claim
        self._claim_all(0)

    def describe_rival(self) -> str:  # noqa: D102 - see Claim
        return _running(self._claim_all(0))

    def _claim_all(self, secs: float) -> str:
        with ThreadPoolExecutor() as pool:
            rivals = [*pool.map(lambda server: self._claim(server, secs), self._servers)]
        return next(filter(None, rivals), "")

    def _claim(self, server: Daemon, secs: float) -> str:
        try:
            return self._machines.claim(server, self._holder, _owner(), secs)
        except MachineUnavailable:  # The checks of the upgrade report that.
            return ""


def _owner() -> str:
    name = f"{platform.node() or 'localhost'}:{os.getpid()}"
    return name.encode(errors="replace")[-_OWNER_BYTES_MAX:].decode(errors="ignore")


def _running(owner: str) -> str:
    return owner and f"another upgrade is running, as process {owner}"
