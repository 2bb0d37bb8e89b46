"""The checks between the steps of an upgrade: has anything become worse on an upgraded machine?"""

from collections.abc import Collection
from dataclasses import dataclass

from zlayer_native.cli import output
from zlayer_native.cli.verbs.upgrade.daemons import (
    SETTLE_SECS,
    Daemon,
    read_servers,
    read_workers,
    repeat_until,
    retried,
    wait_for,
)
from zlayer_native.cli.verbs.upgrade.machines import MachineFailed, Machines
from zlayer_native.cli.verbs.upgrade.service_watch import Damage, ServiceWatch, Suspects, times
from zlayer_native.cli.verbs.upgrade.wheel import Build
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError

#: Seconds between two checks while a daemon is watched. Each check logs in to the servers.
_WATCH_POLL_SECS = 5


@dataclass
class _Upgraded:
    """A daemon that runs the wheel.

    Attributes:
        daemon: its state when its machine was last asked.
        restarts: systemd's count of its automatic restarts at that time.
    """

    daemon: Daemon
    restarts: int


class Checks:
    """The daemons that have been upgraded, and the work that they must keep doing.

    Attributes:
        services: the last healthy state of each service.
        suspect: the id of the server that the latest step has upgraded or made the leader, if any.
    """

    def __init__(self, api: Api, machines: Machines, target: Build, wait_secs: float) -> None:
        self._api, self._machines, self._target, self._wait_secs = api, machines, target, wait_secs
        self.services = ServiceWatch(api)
        self.suspect: int | None = None
        self._upgraded: dict[int, _Upgraded] = {}
        self._had_workers = False

    @property
    def upgraded(self) -> Collection[int]:
        """The ids of the daemons that are checked."""
        return self._upgraded.keys()

    def add(self, daemon: Daemon, restarts: int) -> None:
        """Check a daemon from now on. systemd has so far restarted it `restarts` times."""
        self._upgraded[daemon.id] = _Upgraded(daemon, restarts)

    def run(self) -> None:
        """Check all upgraded daemons and all services, and wait for problems that may pass.

        Raises:
            MachineFailed: something has become worse on that machine.
            ApiError: the cluster does not answer.
        """
        self._wait_for_servers()
        damage: Damage | None = None
        is_announced = False

        def find_obstacle() -> str:
            nonlocal damage, is_announced
            damage = self._find_damage()
            if damage and damage.is_final:
                raise self.failure(damage)
            if damage and not is_announced:
                output.note(f"waiting: {self._upgraded[damage.node_id].daemon}: {damage.text}")
                is_announced = True
            return damage.text if damage else ""

        if obstacle := wait_for(find_obstacle, self._wait_secs):
            raise self.failure(damage) if damage else ApiError(f"can't check services: {obstacle}")
        for upgraded in self._upgraded.values():
            if upgraded.daemon.role == "server":
                self._count_restarts(upgraded)

    def watch(self, deadline: float) -> None:
        """Repeat the checks until this time of the monotonic clock."""
        repeat_until(deadline, self.run, _WATCH_POLL_SECS)

    def failure(self, damage: Damage) -> MachineFailed:
        """Return the error that stops the upgrade, with the end of the machine's log."""
        daemon = self._upgraded[damage.node_id].daemon
        return MachineFailed(daemon, damage.text, self._machines.log(daemon))

    def _wait_for_servers(self) -> None:
        """Stop if a server has failed since its upgrade, before the wheel breaks a majority."""
        for upgraded in self._upgraded.values():
            if upgraded.daemon.role != "server":
                continue

            def find_obstacle(server_id: int = upgraded.daemon.id) -> str:
                servers = (server for server in read_servers(self._api) if server.id == server_id)
                return "".join(server.why_not_running(self._target) for server in servers)

            if obstacle := wait_for(find_obstacle, SETTLE_SECS):
                text = f"failed after its upgrade: {obstacle}"
                raise self.failure(Damage(upgraded.daemon.id, text))

    def _find_damage(self) -> Damage | None:
        workers = read_workers(self._api)
        for worker in workers:
            # Each process of a worker has a new incarnation, so the others need no login.
            upgraded = self._upgraded.get(worker.id)
            if upgraded and upgraded.daemon.incarnation != worker.incarnation:
                upgraded.daemon = worker
                self._count_restarts(upgraded)
        absent = {worker.id for worker in workers if worker.trouble}
        suspects = Suspects(self.upgraded, absent, self.suspect)
        damage = self.services.find_damage(suspects)
        if damage and damage.is_final:
            return damage
        has_workers = len(absent) < len(workers)
        self._had_workers |= has_workers
        if self.suspect is not None and self._had_workers and not has_workers:
            return Damage(self.suspect, "no worker is connected since its upgrade")
        if lost := absent & self._upgraded.keys():
            return Damage(min(lost), "has lost its connection since its upgrade")
        return damage

    def _count_restarts(self, upgraded: _Upgraded) -> None:
        unit = self._machines.unit_state(upgraded.daemon)
        if (count := unit.restarts - upgraded.restarts) > 0:
            text = f"has restarted by itself {times(count)} since its upgrade"
            raise self.failure(Damage(upgraded.daemon.id, text))
        if not unit.is_active:
            raise self.failure(Damage(upgraded.daemon.id, "has exited since its upgrade"))
        upgraded.restarts = unit.restarts  # A restart by hand resets systemd's count.

    def refuse_earlier_damage(self, pending: Collection[int]) -> None:
        """Raise `MachineFailed` if going on would stop the last replicas of a damaged service."""
        if damage := retried(lambda: self.services.find_earlier_damage(self.upgraded, pending)):
            error = self.failure(damage)
            error.add_note("if the wheel is not the cause, repair or stop that service first")
            raise error
