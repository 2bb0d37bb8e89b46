"""Real clusters of the newest release and today's build. The first run builds it from git."""

import contextlib
import re
import signal
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.builds import RELEASE_LEVEL, TODAY, Build, last_release, release
from tests.cluster.support import wall_clock, watched_services
from tests.cluster.support.dns import DnsServers
from tests.cluster.support.gated_services import GatedServices
from tests.cluster.support.ledger import Trail, check_tokens, check_trails, now
from tests.cluster.support.servers import OneServer, Servers
from tests.cluster.support.write_load import WriteLoad
from tests.harness import Cluster, Process, eventually
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas
from zlayer_native.replicas.guard_program import find_guard, is_run_by

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]

NODES = "/api/v1/cluster/nodes"
QUICK_BEATS = {"heartbeat_min_ttl": 2, "heartbeat_grace": 30}


def form(running: Servers, build: Build) -> Path:
    """Starts three servers of a build; returns a file with a token for workers."""
    running.form(build.zlayerd, level=RELEASE_LEVEL)
    made = running.leader().client.post("/api/v1/cluster/tokens", json={"uses": 2})
    assert made.is_success, made.text
    token = running.root / "join.token"
    token.write_text(made.json()["token"])
    return token


def beating(asked: Servers | OneServer | Cluster, name: str, worker: Process) -> dict[str, Any]:
    """Waits until a node has a session and beats on it; returns the node."""
    seen: list[dict[str, Any]] = []

    def has_beaten() -> bool:
        assert worker.popen.poll() is None, worker.text()
        server = asked.leader() if isinstance(asked, Servers) else asked
        seen.extend(n for n in server.get(NODES)["items"] if n["name"] == name and n["connected"])
        ages = [node["last_beat_ago_ms"] for node in seen[-2:]]
        return len(ages) == 2 and None not in ages and ages[1] < ages[0]

    eventually(has_beaten, within=PATIENCE, what=worker.text)
    return seen[-1]


def test_a_rolling_upgrade_loses_no_write_and_keeps_the_replica(tmp_path: Path):
    old = release(last_release())
    with contextlib.closing(Servers(tmp_path, **QUICK_BEATS)) as running:
        token = form(running, old)
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        worker = running.start_worker("a", token, program=old.zlayerd, more=ports)
        node = beating(running, "a", worker)

        pids = tmp_path / "pids"
        pids.touch()

        def declare(name: str, replicas: int) -> None:
            command = ["sh", "-c", f"echo $$ >>{pids}; exec sleep 3600"]
            service = {"name": name, "replicas": replicas, "exec": command}
            answer = running.leader().client.put(f"/api/v1/services/{name}", json=service)
            assert answer.is_success, answer.text

        def replicas() -> list[tuple[int, int]]:
            web = running.leader().get("/api/v1/services/web")
            return [(one["fence"], one["restarts"]) for one in web["replicas"] if web["ready"]]

        declare("web", 1)
        before = eventually(replicas, within=PATIENCE, what="the replica runs")
        process = psutil.Process(int(eventually(pids.read_text, within=PATIENCE, what="its pid")))
        trails = [Trail(server) for server in running.all]
        with WriteLoad(running, writers=2, pause=0.2) as load:
            for server in running.all:
                assert server.process.terminate() == 0
                running.restart(server)
                # An upgraded server leads, so the others have to read what it writes.
                load.ledger.first_sent_after(now(), within=PATIENCE)
                check_trails(trails, load.ledger)
                running.lead(server)
                declare(f"by-{server.node_id}", 0)
                load.ledger.first_sent_after(now(), within=PATIENCE)
                check_trails(trails, load.ledger)
                beating(server, "a", worker)
        worker.signal(signal.SIGUSR2)  # It makes room for its successor.
        assert worker.wait(PATIENCE) == 0
        worker = running.start_worker("a", None, more=ports)
        assert beating(running, "a", worker)["id"] == node["id"]
        assert eventually(replicas, within=PATIENCE, what="the replica is reported") == before
        assert process.is_running()
        assert pids.read_text() == f"{process.pid}\n"
        eventually(
            lambda: is_run_by(process.ppid(), find_guard()),
            within=PATIENCE,
            what="the guard is upgraded",
        )
        running.settle()
        check_trails(trails, load.ledger)
        check_tokens(running.all, load.ledger)


def state_digest(server: OneServer) -> bytes:
    """Returns the digest of all changes to a server's state, which its backups contain."""
    backup = server.cli("raft", "snapshot", "save", str(path := server.root / "digest.zlb"))
    assert backup.returncode == 0, backup.stderr
    contents = path.read_bytes()
    path.unlink()
    # In MessagePack: the field's name, and a 64-bit number.
    (digest,) = re.findall(rb"\xa6digest\xcf(.{8})", contents, re.DOTALL)
    return digest


def test_servers_of_two_releases_have_equal_state_digests(tmp_path: Path):
    old = release(last_release())
    with contextlib.closing(Servers(tmp_path)) as running:
        token = form(running, old)
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        beating(running, "a", running.start_worker("a", token, program=old.zlayerd, more=ports))
        upgraded, *others = running.all
        assert upgraded.process.terminate() == 0
        running.restart(upgraded)

        def common_digest() -> bytes | None:
            digests = {state_digest(server) for server in running.all}
            return digests.pop() if len(digests) == 1 else None

        digests = set()
        for leader in (upgraded, others[0]):
            running.lead(leader)
            name = f"by-{leader.node_id}"
            env = {f"V{number * 37 % 300}": str(number) for number in range(200)}
            service = {"name": name, "replicas": 3, "exec": ["sleep", "3600"], "env": env}
            with WriteLoad(running, writers=2, pause=0.05) as load:
                response = leader.client.put(f"/api/v1/services/{name}", json=service)
                assert response.is_success, response.text
                assert leader.cli("run", "--count", "5", "--", "true").returncode == 0
                load.ledger.first_sent_after(now(), within=PATIENCE)
            digests.add(eventually(common_digest, within=PATIENCE, what="equal digests"))
        assert len(digests) == 2


def test_updates_of_both_orders_go_on_through_the_servers_upgrade(tmp_path: Path):
    old, log, gate = release(last_release()), tmp_path / "starts", tmp_path / "gate"
    orders = {"settled": "start_first", "start-first": "start_first", "stop-first": "stop_first"}
    updated = ("start-first", "stop-first")
    with contextlib.closing(Cluster(tmp_path, config=QUICK_BEATS)) as cluster:

        def declare(name: str, healthy_with: Path) -> None:
            start = f"echo $ZLAYER_SERVICE $ZLAYER_VERSION $$ >>{log}; exec sleep 3600"
            service = {
                "replicas": 2,
                "exec": ["sh", "-c", start],
                "health": {
                    "exec": ["test", "-e", str(healthy_with)],
                    "every": "1s",
                    "failures": 100,
                },
                "update": {"order": orders[name], "healthy_for": "1s"},
            }
            cluster.client.put(f"/api/v1/services/{name}", json=service).raise_for_status()

        def starts() -> list[list[str]]:
            return sorted(line.split() for line in log.read_text().splitlines())

        def alive() -> list[list[str]]:
            return [start for start in starts() if psutil.pid_exists(int(start[2]))]

        def are_done(*names: str) -> bool:
            return all(cluster.get(f"/api/v1/services/{name}")["done_in_ms"] == 0 for name in names)

        server = cluster.start_server(old.zlayerd, level=RELEASE_LEVEL)
        worker = cluster.start_worker("a", cluster.token(), program=old.zlayerd)
        for name in orders:
            declare(name, log)
        eventually(lambda: are_done(*orders), within=PATIENCE, what="the first versions")
        for name in updated:
            declare(name, gate)
        eventually(lambda: len(starts()) == 8, within=PATIENCE, what="a new replica of each")
        midway = alive()
        assert len(midway) == 7

        assert server.terminate() == 0
        cluster.start_server(TODAY.zlayerd)
        eventually(lambda: are_done("settled"), within=PATIENCE, what="the worker's report")
        beating(cluster, "a", worker)
        assert alive() == midway
        gate.touch()
        eventually(lambda: are_done(*orders), within=PATIENCE, what="the updates")
        wanted = [[name, "2" if name in updated else "1"] for name in orders for _ in range(2)]
        assert [start[:2] for start in alive()] == wanted
        assert len(starts()) == 10, "a replica was started twice"


def test_the_releases_update_restart_drain_and_rollback_are_finished(tmp_path: Path):
    old = release(last_release())
    stop_first = {"replicas": 2, "update": {"order": "stop_first"}}
    with contextlib.closing(Cluster(tmp_path, config=QUICK_BEATS)) as cluster:
        server = cluster.start_server(old.zlayerd, level=RELEASE_LEVEL)
        services = GatedServices(cluster)
        cluster.start_worker("a", cluster.token(), program=old.zlayerd)
        services.declare("drained", **stop_first)
        services.wait_done("drained")
        cluster.cli("node", "cordon", "a")
        cluster.start_worker("b", cluster.token(), program=old.zlayerd)
        services.declare("updated", **stop_first)
        services.declare("restarted", replicas=2)
        for release_name in ("first", "second"):
            services.declare("reverted", replicas=2, env={"RELEASE": release_name})
            services.wait_done("reverted")
        services.wait_done("updated")
        services.wait_done("restarted")

        services.set("hold-starts")
        services.declare("updated", env={"RELEASE": "second"}, **stop_first)
        cluster.cli("service", "restart", "restarted")
        cluster.cli("service", "rollback", "reverted")
        cluster.cli("node", "drain", "a", "--keep-serving", "--detach")
        midway = {
            "updated": [(1, "b", "healthy"), (2, "b", "starting")],
            "restarted": [(1, "b", "healthy"), (1, "b", "healthy"), (2, "b", "starting")],
            "reverted": [(2, "b", "healthy"), (2, "b", "healthy"), (1, "b", "starting")],
            "drained": [(1, "a", "healthy"), (1, "b", "starting")],
        }
        for name, replicas in midway.items():
            services.wait_for(name, *replicas)

        assert server.terminate() == 0
        cluster.start_server(TODAY.zlayerd)
        for name, replicas in midway.items():
            eventually(
                lambda name=name: "health of" in cluster.cli_result("service", "ps", name).stderr,
                within=PATIENCE,
                what="the new leader's decision",
            )
            services.wait_for(name, *replicas)
        services.clear("hold-starts")
        ends = {"updated": (2, 4), "restarted": (2, 4), "reverted": (1, 6), "drained": (1, 4)}
        for name, (version, starts) in ends.items():
            services.wait_for(name, *[(version, "b", "healthy")] * 2)
            services.wait_done(name)
            assert services.starts(name) == starts


def test_endpoints_reach_every_server_whichever_release_leads(tmp_path: Path):
    old = release(last_release())
    with contextlib.closing(DnsServers(tmp_path, **QUICK_BEATS)) as running:
        token = form(running, old)
        ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
        beating(running, "a", running.start_worker("a", token, program=old.zlayerd, more=ports))
        upgraded, released, _ = running.all
        assert upgraded.process.terminate() == 0
        running.restart(upgraded)
        names: list[str] = []
        for leader in (released, upgraded, released):
            running.lead(leader)
            names.append(f"web-{len(names)}")
            watched_services.declare(running, names[-1])
            for server in (upgraded, released):
                watched_services.check_views(running, server, names)


@pytest.mark.parametrize("released", ["worker", "server"])
def test_a_worker_enrols_beats_and_renews(released: str, tmp_path: Path):
    old = release(last_release())
    workers, servers = (old, TODAY) if released == "worker" else (TODAY, old)
    clock = wall_clock.WallClock(wall_clock.build(tmp_path), tmp_path / "clock")
    with contextlib.closing(Cluster(tmp_path, config=QUICK_BEATS)) as cluster:
        cluster.start_server(servers.zlayerd, level=RELEASE_LEVEL)
        worker = cluster.start_worker("a", cluster.token(), program=workers.zlayerd)
        enrolled = beating(cluster, "a", worker)
        assert worker.terminate() == 0

        clock.move(16 * 3600)  # More than half of the certificate's life.
        worker = cluster.start_worker("a", None, program=clock.program(workers.zlayerd))
        end = "certificate_not_after_ms"
        eventually(lambda: cluster.nodes()["a"][end] > enrolled[end], within=120, what=worker.text)
        assert beating(cluster, "a", worker)["id"] == enrolled["id"]


def test_a_released_worker_gets_no_service_with_later_keys_until_its_upgrade(tmp_path: Path):
    with contextlib.closing(Cluster(tmp_path, config=QUICK_BEATS)) as cluster:
        cluster.start_server(TODAY.zlayerd)
        old = release(last_release())
        worker = cluster.start_worker("old", cluster.token(), program=old.zlayerd)
        plain = {"exec": ["sleep", "1000"]}
        strict = plain | {"env": {"OPTIONAL": "${UNSET:-}"}}
        for name, service in (("plain", plain), ("strict", strict)):
            cluster.client.put(f"/api/v1/services/{name}", json=service).raise_for_status()

        def nodes_of(name: str) -> list[str]:
            return [one["node_name"] for one in cluster.get(f"/api/v1/services/{name}")["replicas"]]

        eventually(lambda: nodes_of("plain") == ["old"], within=PATIENCE, what=worker.text)
        why = cluster.cli("service", "ps", "strict", "--why")
        assert "worker too old: wants feature level 10, has 9" in why
        assert nodes_of("strict") == []

        worker.kill()
        worker = cluster.start_worker("old", None)
        eventually(lambda: nodes_of("strict") == ["old"], within=PATIENCE, what=worker.text)
