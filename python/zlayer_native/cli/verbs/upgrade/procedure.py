"""Carries out an upgrade. It keeps no record: each run asks the cluster and the machines anew."""

import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from zlayer_native.cli import output
from zlayer_native.cli.verbs.upgrade import plan
from zlayer_native.cli.verbs.upgrade.checks import Checks
from zlayer_native.cli.verbs.upgrade.daemons import (
    SETTLE_SECS,
    Daemon,
    read_again,
    read_replica_hosts,
    read_servers,
    read_workers,
    retried,
    wait_for,
)
from zlayer_native.cli.verbs.upgrade.lock import UpgradeLock
from zlayer_native.cli.verbs.upgrade.machines import (
    Findings,
    MachineFailed,
    Machines,
    MachineUnavailable,
    PythonMissing,
)
from zlayer_native.cli.verbs.upgrade.static_nodes import level_holders
from zlayer_native.cli.verbs.upgrade.stored_work import StoredWork, WorkOnHost
from zlayer_native.cli.verbs.upgrade.trial_service import (
    TrialImpossible,
    remove_trials,
    try_starting,
)
from zlayer_native.cli.verbs.upgrade.wheel import Build
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.node_lookup import list_nodes
from zlayer_native.errors import ApiError
from zlayer_native.model.views.verdicts import verdict_of

#: Seconds for which a restarted daemon must stay healthy. The leader needs 2 s to miss a server.
_STEADY_SECS = 3
_CHECKS_AT_ONCE = 10
#: The number of nodes on which a trial service may prove impossible before the upgrade goes on.
_TRIALS_MAX = 3


class Upgrade:
    """One run of `zlayerd upgrade WHEEL`: first `prepare`, then `carry_out`.

    Attributes:
        skipped: the reason for each worker that is left as it is.
        previous: the most common build that the wheel replaces, if it is known.
        is_going_back: whether the wheel is older than what the cluster runs.
        breaks: a sentence for each way in which the new version affects the stored work.
    """

    def __init__(
        self,
        api: Api,
        machines: Machines,
        lock: UpgradeLock,
        target: Build,
        *,
        wait_secs: float,
        watch_secs: float,
    ) -> None:
        self._api, self._machines, self._lock, self._target = api, machines, lock, target
        self._wait_secs, self._watch_secs = wait_secs, watch_secs
        self.skipped: list[MachineFailed] = []
        self.previous: Build | None = None
        self.is_going_back = False
        self.breaks: list[str] = []
        self._checks = Checks(api, machines, target, wait_secs)
        self._findings: dict[int, Findings] = {}
        self._without_python: list[PythonMissing] = []
        self._replica_hosts: set[int] = set()
        #: The daemons that an earlier run has upgraded. That run may have stopped because of them.
        self._upgraded_earlier: list[Daemon] = []
        self._watched_roles: set[str] = set()
        #: When the latest restart has ended, by the monotonic clock.
        self._started_at = 0.0
        self._trials_left = _TRIALS_MAX
        self._positions: dict[int, int] = {}
        self._printing = threading.Lock()

    def prepare(self, batch_size: int) -> list[plan.Batch]:
        """Check the cluster and its machines, and return the plan. Nothing is changed."""
        api = self._api
        status = retried(lambda: api.overview_status(consistency="linearizable"))
        level = retried(
            lambda: max(holder.servers_feature_level()["level"] for holder in level_holders(api))
        )
        servers, workers = retried(lambda: (read_servers(api), read_workers(api)))
        is_newer = not plan.is_going_back([*servers, *workers], self._target)
        stored = retried(lambda: StoredWork(api)) if is_newer else None
        work = retried(lambda: stored.on_hosts(level)) if stored else []
        nodes = retried(lambda: list_nodes(api))["items"]
        with_replicas = {node["id"] for node in nodes if node["inventory"]}

        def check(daemon: Daemon) -> None:
            its_work = work if daemon.id in with_replicas else []
            if found := self._check(daemon, status["cluster_id"], its_work):
                plan.check_level(level, self._target, found)
                self._findings[daemon.id] = found

        # Even a worker that reports the target may have another wheel installed.
        _for_each([*servers, *workers], check, max(batch_size, _CHECKS_AT_ONCE))
        plan.check_pythons(self._without_python, self._target)
        wait_for(lambda: "".join(server.trouble for server in read_servers(api)), SETTLE_SECS)
        servers, workers = retried(lambda: (read_servers(api), read_workers(api)))
        self._replica_hosts = retried(lambda: read_replica_hosts(api))
        daemons = [*servers, *workers]
        batches = plan.make_batches(
            daemons,
            self._findings,
            self._target,
            batch_size=batch_size,
            api_server=status["node_id"],
            replica_hosts=self._replica_hosts,
        )
        plan.check_quorum(servers, batches, is_resumed=status["feature_level"]["held"])
        self._note_starting_point(daemons, batches)
        self.breaks = [*self._account_problems(daemons), *(stored.refusals() if stored else ())]
        return batches

    def _account_problems(self, daemons: Sequence[Daemon]) -> Iterator[str]:
        """Yield each problem that the machines have reported once, with the first of them."""
        machines = defaultdict[str, list[Daemon]](list)
        for daemon in daemons:
            if found := self._findings.get(daemon.id):
                for problem in found.account_problems:
                    machines[problem].append(daemon)
        for problem, (first, *others) in machines.items():
            yield f"on {first}{f' and {len(others)} more' if others else ''}, {problem}"

    def _note_starting_point(
        self, daemons: Sequence[Daemon], batches: Sequence[plan.Batch]
    ) -> None:
        pending = (daemon for batch in batches for daemon in batch.daemons)
        self._positions = {daemon.id: position for position, daemon in enumerate(pending, 1)}
        others = [daemon.build for daemon in daemons if not daemon.build.matches(self._target)]
        self.previous = max(set(others), key=others.count, default=None)
        self.is_going_back = plan.is_going_back(daemons, self._target)
        if self.is_going_back:
            self._trials_left = 0  # Faulty servers could fail a trial, and so block the way back.
            return
        for daemon in daemons:
            if daemon.id in self._findings and daemon.id not in self._positions:
                self._upgraded_earlier.append(daemon)
                self._checks.add(daemon, self._findings[daemon.id].restarts)

    def _check(
        self, daemon: Daemon, cluster_id: str, work: Sequence[WorkOnHost]
    ) -> Findings | None:
        """Try the wheel on a daemon's machine; return None if the daemon is to be left alone."""
        with self._printing:
            output.note(f"checking {daemon}")
        try:
            findings = self._machines.check(daemon, cluster_id, work)
            if daemon.role == "worker" and findings.is_stopped:
                raise MachineUnavailable(daemon, "the daemon is stopped")
        except MachineFailed as error:
            is_unavailable = isinstance(error, MachineUnavailable)
            if is_unavailable and not daemon.why_not_running(self._target):
                with self._printing:
                    error.print(f"warning: {daemon} reports {self._target}, but can't be checked")
            elif daemon.role == "worker" and (is_unavailable or daemon.trouble):
                self.skipped.append(error)
            elif isinstance(error, PythonMissing):
                self._without_python.append(error)
            else:
                raise
            return None
        return findings

    def carry_out(self, batches: Sequence[plan.Batch]) -> None:
        """Upgrade batch after batch, and stop as soon as something has become worse."""
        remove_trials(self._api)
        self._check_earlier_run()
        for batch in batches:
            waiting = [*batch.daemons]
            while waiting:
                # If the worker that was to try the wheel alone has been skipped, the next does so.
                count = 1 if self._is_first(waiting[0]) else len(waiting)
                self._take_step(waiting[:count], keeps_replicas=batch.keeps_replicas)
                del waiting[:count]
        self._try_upgraded_earlier()
        self._check_result()

    def _check_earlier_run(self) -> None:
        """Look again for the faults that can have stopped an earlier run with this wheel."""
        if not self._upgraded_earlier:
            return
        self._checks.refuse_earlier_damage(self._positions)
        for daemon in self._upgraded_earlier:
            if self._findings[daemon.id].restarts:
                output.note(f"{daemon} has restarted by itself; watching for {self._watch_secs} s")
                self._checks.watch(time.monotonic() + self._watch_secs)
                return

    def _is_first(self, daemon: Daemon) -> bool:
        """Whether no daemon of this kind has proved the wheel yet."""
        return daemon.role not in self._watched_roles or self._needs_trial(daemon)

    def _needs_trial(self, daemon: Daemon) -> bool:
        return self._trials_left > 0 and daemon.id in self._replica_hosts

    def _take_step(self, daemons: Sequence[Daemon], *, keeps_replicas: bool) -> None:
        first = daemons[0]
        if self._needs_trial(first) and not first.trouble:
            self._try_upgraded_earlier()
        self._checks.run()
        self._lock.confirm()
        if keeps_replicas:
            _for_each(daemons, self._upgrade, len(daemons))
        else:
            self._upgrade_with_replicas(first)
        if first.id not in self._checks.upgraded:  # It was skipped.
            return
        self._checks.suspect = first.id if first.role == "server" else None
        if self._needs_trial(first):
            self._try_starting(first)
        if first.role not in self._watched_roles:
            self._watched_roles.add(first.role)
            if self._watch_secs:
                self._report(first, f"watching its first {self._watch_secs} s")
            self._checks.watch(self._started_at + self._watch_secs)

    def _try_upgraded_earlier(self) -> None:
        while self._upgraded_earlier:
            if self._needs_trial(daemon := self._upgraded_earlier.pop()):
                self._try_starting(daemon)

    def _try_starting(self, daemon: Daemon) -> None:
        self._report(daemon, "starting a trial process")
        self._trials_left -= 1
        try:
            reason = try_starting(self._api, daemon, self._wait_secs)
        except TrialImpossible as error:
            output.note(f"warning: can't check that {daemon} starts processes: {error}")
            return
        if reason:
            log = self._machines.log(daemon)
            failure = MachineFailed(daemon, f"can't start a process: {reason}", log)
            failure.add_note(
                "if the wheel is not the cause, leave this node out of the trial with"
                f" `zlayerd node cordon {daemon.id}`"
            )
            raise failure
        self._trials_left = 0

    def _check_result(self) -> None:
        """Look at all daemons again, since some may have failed or joined during the upgrade."""
        self._checks.run()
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
        folder = self._findings[daemon.id].switches_to
        self._report(daemon, f"installing, and switching to {folder}" if folder else "installing")
        try:
            runs_wheel = self._machines.install(daemon)
        except MachineUnavailable as error:
            if daemon.role == "server":
                raise
            self.skipped.append(error)
            self._report(daemon, "skipped")
            return
        # systemd keeps starting a broken daemon, which may thus load a half-installed package.
        may_run_mixture = daemon.trouble or not self._findings[daemon.id].has_wheel
        if may_run_mixture or not runs_wheel or wait_for(why_not_back, 0):
            if daemon.role == "server":
                self._prepare_server_restart(daemon)
            self._report(daemon, "restarting" if keeps_replicas else "restarting with its replicas")
            unit = self._machines.restart(daemon, keeps_replicas=keeps_replicas)
        else:
            unit = self._machines.unit_state(daemon)
        self._started_at = time.monotonic()
        if obstacle := wait_for(why_not_back, self._wait_secs, steady_secs=_STEADY_SECS):
            reason = f"not back after {self._wait_secs:g} s: {obstacle}"
            raise MachineFailed(daemon, reason, self._machines.log(daemon))
        self._checks.add(daemon, unit.restarts)
        self._report(daemon, f"runs {self._target}")

    def _prepare_server_restart(self, server: Daemon) -> None:
        """Wait until a server can restart. If it was the leader, its successor is checked first."""
        self._wait_until_dispensable(server)
        if server.is_leader and self._checks.upgraded:
            servers = retried(lambda: read_servers(self._api))
            leader = next(other.id for other in servers if other.is_leader)
            self._checks.suspect = leader if leader in self._checks.upgraded else None
            self._checks.run()
            self._wait_until_dispensable(server)
        self._lock.confirm()

    def _wait_until_dispensable(self, server: Daemon) -> None:
        """Wait until the other servers have a quorum, and one of them is the leader."""

        def find_obstacle() -> str:
            servers = read_servers(self._api)
            if risk := plan.quorum_risk(servers, server):
                return risk
            for other in servers:  # The wheel may be the cause, and would then break this one too.
                if other.trouble and other.id in self._checks.upgraded:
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
        before = retried(self._services)
        healthy_before = {name for name, health in before.items() if health == "ok"}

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
        self._checks.services.forget()

    def _services(self) -> dict[str, str]:
        """Return the health of each service of every project, by name."""
        services = self._checks.services.summaries()
        return {service["name"]: verdict_of(service)["health"] for service in services}

    def _report(self, daemon: Daemon, message: str) -> None:
        position = self._positions.get(daemon.id)
        prefix = f"[{position}/{len(self._positions)}] " if position else ""
        with self._printing:
            output.plain_line(f"{prefix}{daemon}: {message}")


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
