"""Carries out an upgrade. It keeps no record: each run asks the cluster and the machines anew."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial

from zlayer_native.cli import output
from zlayer_native.cli.verbs.upgrade import plan
from zlayer_native.cli.verbs.upgrade.daemons import (
    Daemon,
    read_again,
    read_servers,
    read_workers,
    wait_for,
)
from zlayer_native.cli.verbs.upgrade.machines import (
    Findings,
    MachineFailed,
    Machines,
    MachineUnavailable,
)
from zlayer_native.cli.verbs.upgrade.static_nodes import level_holders
from zlayer_native.cli.verbs.upgrade.wheel import Build
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import list_services
from zlayer_native.errors import ApiError
from zlayer_native.model.views.verdicts import verdict_of

#: Seconds for which a restarted daemon must stay healthy. The leader needs 2 s to miss a server.
_STEADY_SECS = 3
#: Seconds for a server to return that an interrupted run has just restarted.
_SETTLE_SECS = 15
_CHECKS_AT_ONCE = 10


class Upgrade:
    """One run of `zlayerd upgrade WHEEL`: first `prepare`, then `carry_out`.

    Attributes:
        skipped: the reason for each worker that is left as it is.
    """

    def __init__(self, api: Api, machines: Machines, target: Build, wait_secs: float) -> None:
        self._api, self._machines, self._target, self._wait_secs = api, machines, target, wait_secs
        self.skipped: list[MachineFailed] = []
        self._positions: dict[int, int] = {}
        self._upgraded: list[Daemon] = []
        self._printing = threading.Lock()

    def prepare(self, batch_size: int) -> list[plan.Batch]:
        """Check the cluster and its machines, and return the plan. Nothing is changed."""
        status = self._api.overview_status(consistency="linearizable")
        level = max(holder.servers_feature_level()["level"] for holder in level_holders(self._api))
        servers, workers = read_servers(self._api), read_workers(self._api)
        findings: dict[int, Findings] = {}

        def check(daemon: Daemon) -> None:
            if found := self._check(daemon, status["cluster_id"]):
                plan.check_level(level, self._target, found)
                findings[daemon.id] = found

        _for_each(servers, check, _CHECKS_AT_ONCE)
        # Even a worker that reports the target may have another wheel installed.
        _for_each(workers, check, max(batch_size, _CHECKS_AT_ONCE))
        wait_for(
            lambda: "".join(server.trouble for server in read_servers(self._api)), _SETTLE_SECS
        )
        servers = read_servers(self._api)
        daemons = [*servers, *read_workers(self._api)]
        batches = plan.make_batches(
            daemons, findings, self._target, batch_size=batch_size, api_server=status["node_id"]
        )
        plan.check_quorum(servers, batches, is_resumed=status["feature_level"]["held"])
        return batches

    def _check(self, daemon: Daemon, cluster_id: str) -> Findings | None:
        """Try the wheel on a daemon's machine; return None if the daemon is to be left alone."""
        with self._printing:
            output.note(f"checking {daemon}")
        try:
            findings = self._machines.check(daemon, cluster_id)
            if daemon.role == "worker" and findings.is_stopped:
                raise MachineUnavailable(daemon, "the daemon is stopped")
        except MachineFailed as error:
            is_unavailable = isinstance(error, MachineUnavailable)
            if is_unavailable and not daemon.why_not_running(self._target):
                with self._printing:
                    error.print(f"warning: {daemon} reports {self._target}, but can't be checked")
            elif daemon.role == "worker" and (is_unavailable or daemon.trouble):
                self.skipped.append(error)
            else:
                raise
            return None
        return findings

    def carry_out(self, batches: Sequence[plan.Batch]) -> None:
        """Upgrade batch after batch, and stop at the first one that fails."""
        daemons = (daemon for batch in batches for daemon in batch.daemons)
        self._positions = {daemon.id: position for position, daemon in enumerate(daemons, 1)}
        for batch in batches:
            self._check_upgraded_servers()
            if not batch.keeps_replicas:
                self._upgrade_with_replicas(*batch.daemons)
                continue
            waiting = [*batch.daemons]
            # If the worker that was to try the wheel alone has been skipped, the next one does so.
            while waiting and not any(daemon.role == "worker" for daemon in self._upgraded):
                self._upgrade(waiting.pop(0))
            _for_each(waiting, self._upgrade, len(waiting))
        self._check_result()

    def _check_upgraded_servers(self) -> None:
        """Stop if a server has failed since its upgrade, before the wheel breaks a majority."""
        for server in (daemon for daemon in self._upgraded if daemon.role == "server"):
            if obstacle := wait_for(partial(self._why_not_back, server), _SETTLE_SECS):
                reason = f"failed after its upgrade: {obstacle}"
                raise MachineFailed(server, reason, self._machines.log(server))

    def _check_result(self) -> None:
        """Look at all daemons again, since some may have failed or joined during the upgrade."""
        self._check_upgraded_servers()
        skipped = {failure.daemon.id for failure in self.skipped}

        def find_obstacle() -> str:
            for daemon in (*read_servers(self._api), *read_workers(self._api)):
                if daemon.id not in skipped and (reason := daemon.why_not_running(self._target)):
                    return f"{daemon} {reason}"
            return ""

        if obstacle := wait_for(find_obstacle, 0):
            output.note(f"waiting: {obstacle}")
            obstacle = wait_for(find_obstacle, self._wait_secs)
        if obstacle:
            raise ApiError(f"the upgrade is not complete: {obstacle}")

    def _why_not_back(self, daemon: Daemon) -> str:
        reason = read_again(self._api, daemon).why_not_running(self._target)
        return reason and f"the {daemon.role} {reason}"

    def _upgrade(self, daemon: Daemon, *, keeps_replicas: bool = True) -> None:
        why_not_back = partial(self._why_not_back, daemon)
        self._report(daemon, "installing")
        try:
            runs_wheel = self._machines.install(daemon)
        except MachineUnavailable as error:
            if daemon.role == "server":
                raise
            self.skipped.append(error)
            self._report(daemon, "skipped")
            return
        # systemd keeps starting a broken daemon, which may thus load a half-installed package.
        if daemon.trouble or not runs_wheel or wait_for(why_not_back, 0):
            if daemon.role == "server":
                self._wait_until_dispensable(daemon)
            self._report(daemon, "restarting" if keeps_replicas else "restarting with its replicas")
            self._machines.restart(daemon, keeps_replicas=keeps_replicas)
        if obstacle := wait_for(why_not_back, self._wait_secs, steady_secs=_STEADY_SECS):
            reason = f"not back after {self._wait_secs:g} s: {obstacle}"
            raise MachineFailed(daemon, reason, self._machines.log(daemon))
        self._upgraded.append(daemon)
        self._report(daemon, f"runs {self._target}")

    def _wait_until_dispensable(self, server: Daemon) -> None:
        """Wait until the other servers have a quorum, and one of them is the leader."""

        def find_obstacle() -> str:
            servers = read_servers(self._api)
            if risk := plan.quorum_risk(servers, server):
                return risk
            for other in servers:  # The wheel may be the cause, and would then break this one too.
                if other.trouble and any(other.id == done.id for done in self._upgraded):
                    return f"{other} has been upgraded, and {other.trouble}"
            others = [other for other in servers if other.is_voter and other.id != server.id]
            if not others or any(other.is_leader for other in others):
                return ""
            self._report(server, "handing over the leadership")
            try:
                self._api.servers_transfer({})
            except ApiError as error:  # The next poll shows whether the transfer has happened.
                return str(error)
            return "the server is still the leader"

        if obstacle := wait_for(find_obstacle, self._wait_secs):
            raise plan.quorum_error(server, obstacle)

    def _upgrade_with_replicas(self, daemon: Daemon) -> None:
        """Restart a node's replicas too, and wait until the services have recovered from that."""
        healthy_before = {name for name, health in self._services().items() if health == "ok"}

        def find_unhealthy() -> str:
            return ", ".join(
                f"service {name} is {health}"
                for name, health in self._services().items()
                if name in healthy_before and health not in ("ok", "stopped")
            )

        self._upgrade(daemon, keeps_replicas=False)
        self._report(daemon, "waiting for the services")
        if obstacle := wait_for(find_unhealthy, self._wait_secs, steady_secs=_STEADY_SECS):
            reason = f"{self._wait_secs:g} s after the restart, {obstacle}"
            raise MachineFailed(daemon, reason, self._machines.log(daemon))

    def _services(self) -> dict[str, str]:
        """Return the health of each service of every project, by name."""
        services = list_services(self._api, all_projects=True)["items"]
        return {service["name"]: verdict_of(service)["health"] for service in services}

    def _report(self, daemon: Daemon, message: str) -> None:
        position = f"[{self._positions[daemon.id]}/{len(self._positions)}]"
        with self._printing:
            output.plain_line(f"{position} {daemon}: {message}")


def _for_each(daemons: Sequence[Daemon], step: Callable[[Daemon], None], at_once: int) -> None:
    """Run a step for several daemons, and raise the first error once all begun steps have ended."""
    waiting, errors = deque(daemons), list[Exception]()

    def work() -> None:
        while not errors:
            try:
                daemon = waiting.popleft()
            except IndexError:
                return
            try:
                step(daemon)
            except Exception as error:
                errors.append(error)

    # Not a ThreadPoolExecutor: after Ctrl-C, its threads would go on to restart daemons.
    threads = [threading.Thread(target=work, daemon=True) for _ in daemons[:at_once]]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if errors:
        for message in sorted({*map(str, errors)} - {str(errors[0])}):
            errors[0].add_note(f"also failed: {message}")
        raise errors[0]
