"""The lock that lets only one upgrade run at a time."""

import contextlib
import threading
from collections.abc import Iterator
from http import HTTPStatus

from zlayer_native.cli import output
from zlayer_native.cli.verbs.upgrade.claims import TTL_SECS, Claim, ClusterClaim, MachineClaim
from zlayer_native.cli.verbs.upgrade.daemons import read_servers, retried, wait_for
from zlayer_native.cli.verbs.upgrade.machines import Machines
from zlayer_native.cli.verbs.upgrade.static_nodes import is_static
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError, ZLayerError

#: Seconds to wait for the lock. The claim of a killed command expires within this time.
_WAIT_SECS = TTL_SECS + 10


class UpgradeLock:
    """This command's claim on the cluster.

    Unlike `HeldLock`, the claim may lapse and be taken again: the upgrade restarts the server
    through which it renews. `confirm` must therefore precede each change.

    Args:
        api: the cluster.
        machines: where mode `static`, which has no locks, keeps the claim. `--finish` reaches no
            machine, and so claims nothing in that mode.
    """

    def __init__(self, api: Api, machines: Machines | None = None) -> None:
        self._claim: Claim | None = ClusterClaim(api)
        if is_static(retried(api.servers_index)):
            self._claim = None
            if machines is not None:
                self._claim = MachineClaim(machines, retried(lambda: read_servers(api)))
        self._ended = threading.Event()

    @contextlib.contextmanager
    def held(self, *, dry_run: bool) -> Iterator[None]:
        """Hold the lock during the block. A dry run only warns.

        Raises:
            ApiError: another upgrade is running.
        """
        claim = self._claim
        if claim is None or dry_run:
            if claim and (rival := retried(claim.describe_rival)):
                output.note(f"warning: {rival}")
            yield
            return
        try:
            if rival := retried(claim.acquire):
                output.note(f"waiting up to {_WAIT_SECS} s: {rival}")
                if rival := wait_for(claim.acquire, _WAIT_SECS):
                    raise _refusal(rival)
            threading.Thread(target=self._keep_renewing, args=(claim,), daemon=True).start()
            yield
        finally:
            self._ended.set()
            with contextlib.suppress(ZLayerError):  # The claim then expires.
                claim.release()

    def confirm(self) -> None:
        """Renew the claim, or take the lock again if the claim has expired.

        Raises:
            ApiError: another upgrade has taken the lock.
        """
        if self._claim is None or retried(self._claim.renew):
            return
        if rival := retried(self._claim.acquire):
            raise _refusal(f"this command has lost its lock, and {rival}")

    def _keep_renewing(self, claim: Claim) -> None:
        while not self._ended.wait(claim.renew_secs):
            with contextlib.suppress(ZLayerError):
                claim.renew()


def _refusal(message: str) -> ApiError:
    hint = "wait until that command has ended"
    return ApiError(message, status=HTTPStatus.CONFLICT, code="lock_held", hint=hint)
