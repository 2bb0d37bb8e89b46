"""Gives a replica the addresses and outputs of its `needs`, and a job's replica its inputs."""

import contextlib
import json
from collections.abc import Callable, Mapping, Set
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.additions import HOSTS
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.lanes import INPUTS_FILE
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.replicas.preparing.programs import Programs


def reads_stored_files(replica: NewReplica) -> bool:
    """Return whether this is a job's replica with inputs or needs, whose files are cached."""
    job = replica["spec"].get("job")
    return bool(job and (job.get("each") or replica["spec"].get("needs")))


class NeedsProvider:
    """The `Provider` of needs and inputs. `programs` owns the cache."""

    def __init__(self, session: Session, programs: Callable[[], Programs]) -> None:
        self._session, self._programs = session, programs

    def wants(self, replica: NewReplica) -> bool:  # noqa: D102 - see Provider
        return bool(replica["spec"].get("needs")) or reads_stored_files(replica)

    async def provide(self, replica: NewReplica, ids: Ids | None) -> Mapping[str, str]:  # noqa: D102
        spec, job = replica["spec"], replica["spec"].get("job")
        variables: dict[str, str] = {}
        if spec.get("needs"):
            variables, outputs = await self._fetch(replica["fence"])
            if job:
                places = {f"{name}/{index}": file for name, index, file in outputs}
                folder = await self._programs().stored(replica, ids, "lay_out", places, {})
                variables["TASK_NEEDS"] = str(folder)
        if job and (inputs := job.get("each")):
            count = {"count": job["count"]}  # Only the guard reads the file.
            folder = await self._programs().stored(
                replica, None, "index", {"inputs": inputs}, count
            )
            variables[INPUTS_FILE] = str(folder / "inputs")
        return variables

    def keep_only(self, fences: Set[int]) -> None:
        """Do nothing: the preparer releases what is in the cache."""

    async def close(self) -> None:
        """Do nothing: the preparer closes the cache."""

    async def _fetch(self, fence: int) -> tuple[dict[str, str], list[Any]]:
        outputs: list[Any] = []
        try:
            with contextlib.closing(self._session.client()) as client:
                while True:
                    page = json.loads(await client.replica_material(fence, {"needs": len(outputs)}))
                    outputs += page["outputs"]
                    if not page["more"]:
                        hosts = {HOSTS: json.dumps(page["hosts"])} if page.get("hosts") else {}
                        return page["variables"] | hosts, outputs
        except ZLayerError as error:
            raise CannotStart(f"can't look up its needs yet: {error}", is_early=True) from None
