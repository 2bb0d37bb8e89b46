"""The start of a replica: its account, folders and container, and its guard's specification."""

import functools
import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.model.workload.image_health import health_warning
from zlayer_native.replicas.account import Account
from zlayer_native.replicas.additions import Additions
from zlayer_native.replicas.assigned import is_contained, name_of, slot_of, volume_slots
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.guard import GuardGone, GuardRefused
from zlayer_native.replicas.guarded.assisted_lanes import AttendedLanes
from zlayer_native.replicas.guarded.guard_link import GuardLink
from zlayer_native.replicas.guarded.guard_spec import check_limits, check_sendable, guard_spec
from zlayer_native.replicas.guarded.leftovers import Leftovers
from zlayer_native.replicas.guarded.logs import keep_ms
from zlayer_native.replicas.guarded.node_address import MARK, fill_address
from zlayer_native.replicas.guarded.task_folders import TaskFolders
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.kept.lanes import KeptFiles
from zlayer_native.replicas.node_accounts import NodeAccounts
from zlayer_native.replicas.storage.volume_disk import VolumeDisk
from zlayer_native.replicas.storage.volume_store import claim_of
from zlayer_native.replicas.storage.volumes import has_own_data, with_image_volumes
from zlayer_native.replicas.workdir import let_users_through
from zlayer_native.replicas.written.copies import Copies
from zlayer_native.system.machine.gpus import Gpus
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.replicas.containers.replica import contain, outputs_place


@dataclass(kw_only=True, eq=False)
class Starter:
    """Starts the replicas of a `GuardDriver`, whose parts it shares."""

    link: GuardLink
    folder: Path
    data_dir: Path
    node_id: int
    gpus: Gpus | None
    session: "(Session | None)"
    accounts: NodeAccounts
    leftovers: Leftovers
    kept: KeptFiles
    copies: Copies
    attended: AttendedLanes
    task_folders: TaskFolders
    disk: VolumeDisk
    #: What a healthy replica shows as its detail, by fence.
    warnings: dict[int, str] = field(default_factory=dict)
    #: The slot name (`SERVICE.SLOT`) of each replica that is being started, by the replica's fence.
    #: The folder of such a slot counts as in use.
    preparing: dict[int, str] = field(default_factory=dict)
    #: The node address that the guard has for all of its replicas; None if some replicas may have
    #: another.
    _address: str | None = None

    async def start(self, replica: NewReplica, additions: Additions) -> None:
        """Prepare a replica and have the guard start it; raises as `Driver.start`."""
        guard = await self.link.connected()
        assigned, replica = replica, with_image_volumes(replica, additions.account)
        has_image_volumes = replica is not assigned
        claims = (claim_of(f"{service}.{slot}") for service, slot in volume_slots(replica))
        bulkhead = Bulkhead.of(replica, [f"slot {slot_of(replica)}", *claims])
        address = replica.get("address")
        if additions.private_address:  # A private address does not follow the node's.
            replica, address = {**replica, "address": additions.private_address}, None
        marked: NewReplica = {**replica, "address": MARK} if address else replica
        try:
            additions = await self._look_up(replica, additions)
            if has_image_volumes and has_own_data(replica, self.folder):
                await self._stop_first(self._predecessors(replica), replica)
            await self.leftovers.claim(replica)
            await self.kept.leave_earlier_runs(replica)
            self.preparing[replica["fence"]] = slot_of(replica)
            spec = await bulkhead.call(
                "preparing its folders", self._prepare, replica, additions, guard.spec_version
            )
            if replica["spec"].get("strict"):
                check_limits(spec["limits"], guard.hello["isolation"].get("controllers", ()))
            spec["logs"] = {**spec["logs"], "keep_stopped_ms": keep_ms(replica, guard)}
            if additions.folder is not None and "mounts" not in replica["spec"]:
                holders = await self.copies.holders(replica, spec["user"])
                await self._stop_first(holders, replica)
                await self.copies.begin(replica, additions.folder, spec["user"])
            if is_contained(replica):
                await self._contain(marked, spec, additions)
            else:
                shared = self.attended.add(replica, spec, additions.folder)
                await self.task_folders.begin(
                    replica, spec, shared, additions.origin, self.link.spec_version
                )
            check_sendable(spec)
            await self.link.ask_to_start(guard, fill_address(spec, address) if address else spec)
            if address != self._address and not additions.private_address:
                self._address = None
            self.record_log(replica)
            if has_image_volumes:
                self.disk.note_change()  # The cluster learns of such volumes from the report.
            root = additions.account and additions.account.root
            image = root.image if root else {}
            warnings = (
                health_warning(replica, image),
                additions.account.warning if additions.account else "",
            )
            if warning := "; ".join(filter(None, warnings)):
                self.warnings[replica["fence"]] = warning
                await self.link.write_line(replica["fence"], f"{warning}\n")
        except GuardGone, CannotStart, Unsupported:
            raise
        except ZLayerError as error:
            code = error.code if isinstance(error, GuardRefused) else ""
            if code in ("ending", "too_many"):
                raise
            raise CannotStart(str(error), is_early=code in ("no_lease", "busy")) from error
        finally:
            self.preparing.pop(replica["fence"], None)

    async def account_of(self, replica: NewReplica) -> Account:
        """Return the account of a replica that has no image.

        Raises:
            Unsupported: the account is missing, or this node can't keep the project apart.
        """
        spec = replica["spec"]
        name = spec["user"] or spec.get("project") or self.accounts.user or os.geteuid()
        return await Bulkhead.of(replica).look_up(
            f"the account {name}", self.accounts.of, replica, self._sharers(replica)
        )

    def _sharers(self, replica: NewReplica) -> dict[str, int | None]:
        """Return the uids of the running replicas that share a volume with one and name no user."""
        is_sharing = any(item.get("shared") for item in replica["spec"].get("volumes", {}).values())
        if not (is_sharing and self.session and (plan := self.session.plan([]))):
            return {}
        running = self.link.live_names()
        return {
            name_of(other): self.link.states[other["fence"]]["uid"]
            for other in plan["start"]
            if other["fence"] in running
            and "uid" in self.link.states[other["fence"]]  # A guard of 0.6.0 does not report it.
            and volume_slots(other) & volume_slots(replica)
            and not (other["spec"]["user"] or other["spec"].get("image"))
        }

    def _predecessors(self, replica: NewReplica) -> list[int]:
        live = self.link.live_names().items()
        return [fence for fence, name in live if name.rpartition(".")[0] == slot_of(replica)]

    async def _stop_first(self, fences: Sequence[int], successor: NewReplica) -> None:
        """Stop the replicas that have a new replica's data, and raise `CannotStart` for any."""
        for fence in fences:
            if fence in self.link.states and self.link.states[fence]["phase"] != "stopping":
                note = f"stopping, so that {name_of(successor)} can get its files\n"
                await self.link.write_line(fence, note)
                await self.link.stop(fence)
        if fences:
            raise CannotStart("waiting for the replica that has its files to exit", is_early=True)

    async def _look_up(self, replica: NewReplica, additions: Additions) -> Additions:
        """Do the lookups that may need another machine, before the start claims its folders."""
        bulkhead, declared = Bulkhead.of(replica), replica["spec"]
        for volume in declared.get("volumes", {}).values():
            if path := volume.get("host"):
                await bulkhead.look_up(path, os.path.exists, path)
        if additions.account is None:
            return additions._replace(account=await self.account_of(replica))
        return additions

    def _prepare(self, replica: NewReplica, additions: Additions, version: int) -> dict[str, Any]:
        """Return the guard's specification of a replica, and make its folder. Blocks."""
        follows_node = replica.get("address") and not additions.private_address
        spec = guard_spec(
            replica,
            self.folder,
            self.node_id,
            self.gpus,
            version=version,
            additions=additions,
            address=MARK if follows_node else None,
        )
        is_other = spec["user"] is not None and spec["user"]["uid"] != os.geteuid()
        if is_other and (replica["spec"]["workdir"] is None or "volumes" in replica["spec"]):
            let_users_through(self.folder, self.data_dir, always=True)
        return spec

    async def _contain(
        self, replica: NewReplica, spec: dict[str, Any], additions: Additions
    ) -> None:
        if additions.account is None or (root := additions.account.root) is None:
            raise Unsupported("this worker runs no containers")
        bulkhead, doing = Bulkhead.of(replica), "preparing its container"
        place = await bulkhead.call(doing, outputs_place, replica, self.folder, root, additions)
        shared = self.attended.add(replica, spec, additions.folder, place, root.layers)
        await self.task_folders.begin(
            replica, spec, shared, additions.origin, self.link.spec_version
        )
        configure = functools.partial(
            contain,
            spec,
            replica,
            root,
            additions,
            folder=self.folder,
            gpus=self.gpus or {},
        )
        await bulkhead.call(doing, configure)

    def record_log(self, replica: NewReplica) -> None:
        """Note that a lane has a log, so that the log is deleted with the lane's job."""
        if replica.get("lane") is not None:
            self.leftovers.note_log(slot_of(replica), replica["fence"])

    async def follow_address(self, address: str) -> None:
        """Give the guard the node's address, unless all of its replicas have that already."""
        if self.link.client is None or address == self._address:
            return
        # Set this before awaiting the guard, because a start that finishes meanwhile may reset it.
        self._address = address
        try:
            await self.link.client.set_address(address)
        except BaseException:
            self._address = None
            raise
