"""The wait for a rollout on a core in this process; `services.rollout` has its rules."""

from __future__ import annotations

import asyncio
import contextlib

from zlayer_native._bridge.calls import Administers
from zlayer_native._bridge.generated.services import ServiceView
from zlayer_native.cluster.service_watch import services_of_core
from zlayer_native.errors import PASSING, RolloutFailed, RolloutTimeout, ZLayerError
from zlayer_native.services import rollout
from zlayer_native.supervision import start


async def wait_for_rollout(
    core: Administers, name: str, version: int | None, timeout: float | None
) -> ServiceView:
    """Return a service once its rollout is done; raises as `ClusterServices.wait`."""
    awaited, changed, watching = "no server has answered", asyncio.Event(), None
    try:
        async with asyncio.timeout(timeout):
            while True:
                changed.clear()
                try:
                    found = await core.admin_request({"service": {"name": name, "why": False}})
                except PASSING as error:
                    awaited, (least, most) = str(error), rollout.pause(None)
                else:
                    if failed := rollout.failure(found, version):
                        raise RolloutFailed(failed, phase=found["phase"])
                    if rollout.is_done(found, version):
                        return found
                    awaited, (least, most) = rollout.awaited(found), rollout.pause(found)
                watching = watching or start(_watch(core, name, changed))
                await asyncio.sleep(least)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(most - least):
                        await changed.wait()
    except TimeoutError:
        raise RolloutTimeout(
            f"timed out after {timeout:g} s waiting for {name}; its rollout continues: {awaited}"
        ) from None
    finally:
        if watching is not None:
            watching.cancel()


async def _watch(core: Administers, name: str, changed: asyncio.Event) -> None:
    """Set `changed` whenever the service changes, and when the watch ends."""
    with contextlib.suppress(ZLayerError):  # The next read reports it, if it matters.
        async for part in services_of_core(core, [name]):
            if part["changes"] or part["reset"]:
                changed.set()
    changed.set()
