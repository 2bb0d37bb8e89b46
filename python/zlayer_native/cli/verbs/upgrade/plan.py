"""Decides which daemons an upgrade restarts, in which order, and whether that is safe. No I/O."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from zlayer_native.cli.verbs.upgrade.daemons import Daemon
from zlayer_native.cli.verbs.upgrade.machines import Findings, PythonMissing
from zlayer_native.cli.verbs.upgrade.wheel import Build
from zlayer_native.errors import ApiError, ConfigError


@dataclass(frozen=True)
class Batch:
    """Daemons that are restarted at the same time. A server is always alone in its batch."""

    daemons: Sequence[Daemon]
    keeps_replicas: bool = True


def is_going_back(daemons: Sequence[Daemon], target: Build) -> bool:
    """Whether some daemon is newer than `target`, and no server is older."""
    return any(target.is_older_than(daemon.build) for daemon in daemons) and not any(
        daemon.role == "server" and daemon.build.is_older_than(target) for daemon in daemons
    )


def make_batches(
    daemons: Sequence[Daemon],
    findings: Mapping[int, Findings],
    target: Build,
    *,
    batch_size: int,
    api_server: int,
    replica_hosts: Collection[int],
) -> list[Batch]:
    """Return the restarts that remain to be done, in their order.

    Args:
        daemons: all servers and workers.
        findings: the result of each check, by node id. Other daemons are left out.
        target: the wheel's build.
        batch_size: the maximum number of workers in a batch.
        api_server: the id of the server that this command talks to. It is the last of the
            followers, so that a wheel that fails to start leaves the API available for going back.
        replica_hosts: the nodes that accept replicas. One of them is the first worker.
    """
    pending = [
        daemon
        for daemon in daemons
        if daemon.id in findings
        and (daemon.why_not_running(target) or not findings[daemon.id].runs_wheel)
    ]
    servers = [daemon for daemon in pending if daemon.role == "server"]
    servers.sort(key=lambda server: (server.is_leader, server.id == api_server, server.id))
    broken: list[Batch] = []
    healthy: list[Batch] = []
    for server in servers:
        batch = Batch([server], findings[server.id].keeps_replicas)
        (broken if server.trouble else healthy).append(batch)
    workers = [daemon for daemon in pending if daemon.role == "worker"]
    workers.sort(key=lambda worker: worker.id not in replica_hosts)
    if not is_going_back(daemons, target):
        return [*broken, *healthy, *_worker_batches(workers, findings, batch_size)]
    # A worker that never got the newer wheel may be disconnected because of the servers.
    untouched = [w for w in workers if findings[w.id].has_wheel and w.build.matches(target)]
    newer = [worker for worker in workers if worker not in untouched]
    return [
        *broken,
        *_worker_batches(newer, findings, batch_size),
        *healthy,
        *_worker_batches(untouched, findings, batch_size),
    ]


def _worker_batches(
    workers: Sequence[Daemon], findings: Mapping[int, Findings], size: int
) -> Iterator[Batch]:
    # A disconnected worker that has the wheel goes first, since the wheel may be what broke it.
    # Other disconnected workers go last, so that their problems hold up nobody else.
    def order(worker: Daemon) -> int:
        return 1 if not worker.trouble else 0 if findings[worker.id].has_wheel else 2

    ordered = sorted(workers, key=order)
    limit = 1  # The first worker tries the wheel alone.
    while ordered:
        if not all(findings[worker.id].keeps_replicas for worker in ordered[:limit]):
            limit = 1
        yield Batch(ordered[:limit], findings[ordered[0].id].keeps_replicas)
        ordered, limit = ordered[limit:], size


def check_pythons(failures: Sequence[PythonMissing], target: Build) -> None:
    """Raise `ConfigError`, naming every machine, if any machine lacks the wheel's Python."""
    if failures:
        error = ConfigError(f"{target} needs a newer Python than these machines have:")
        for failure in sorted(failures, key=lambda failure: failure.daemon.id):
            error.add_note(f"  {failure}")
        error.add_note(
            "hint: install that version where every account can read it, and link it into"
            " /usr/local/bin, as docs/guides/set-up.md describes. Keep the old Python installed"
        )
        raise error


def check_level(level: int, target: Build, findings: Findings) -> None:
    """Raise `ConfigError` unless the wheel can open data of the cluster's feature level."""
    lowest, highest = findings.levels
    if level > highest:
        raise ConfigError(
            f"can't go back to {target}: the upgrade was finished, so the cluster is at feature"
            f" level {level}, and this wheel supports at most {highest}. The only way back is to"
            " restore the backup from before the upgrade"
        )
    if level < lowest:
        raise ConfigError(
            f"{target} needs feature level {lowest}, but the cluster is at {level}: upgrade to an"
            " earlier release first, and run `zlayerd upgrade --finish`"
        )


def quorum_risk(servers: Sequence[Daemon], restarted: Daemon) -> str:
    """Return why restarting a server would lose the quorum; empty if it would not.

    The only voter of a cluster may restart, because there is no other way to upgrade it. In mode
    `static` nobody votes, and `act_with` may need any number of nodes. So a healthy node restarts
    only while all others are healthy.
    """
    voters = [server for server in servers if server.is_voter]
    if not voters:
        is_broken = any(server.trouble for server in servers if server.id == restarted.id)
        return "" if is_broken else _troubles(servers)
    others = [voter for voter in voters if voter.id != restarted.id]
    healthy = sum(not voter.trouble for voter in others)
    if len(others) in (0, len(voters)) or healthy > len(voters) // 2:
        return ""
    return (
        _troubles(others) or "a cluster of two servers needs both; add a third, or upgrade by hand"
    )


def _troubles(servers: Sequence[Daemon]) -> str:
    return ", and ".join(f"{server} {server.trouble}" for server in servers if server.trouble)


def check_quorum(servers: Sequence[Daemon], batches: Sequence[Batch], *, is_resumed: bool) -> None:
    """Raise `quorum_error` unless each restart keeps the quorum.

    Only a resumed upgrade counts on repairing a server, which its earlier run may have broken.
    """
    expected = {server.id: server for server in servers}
    for server in (batch.daemons[0] for batch in batches if batch.daemons[0].role == "server"):
        if risk := quorum_risk([*expected.values()], server):
            raise quorum_error(server, risk)
        if is_resumed:
            expected[server.id] = replace(server, trouble="")


def quorum_error(server: Daemon, risk: str) -> ApiError:
    """Return the error that refuses to restart a server. Its exit code is 8."""
    return ApiError(f"restarting {server} would lose the quorum: {risk}", code="too_few_answer")
