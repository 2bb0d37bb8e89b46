"""`zlayerd setup` on machines that move, are replaced, or have an unusual network."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.inside.caller import AS_ROOT
from tests.cluster.machines.machine import Machine, machine
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900), AS_ROOT]

#: A server that is started by hand, and its command line.
OTHER = (
    "zlayerd server --data-dir /var/lib/other --http 127.0.0.1:4669 --workers 10.0.0.1:4670"
    " --raft 10.0.0.1:4671 --set cluster.renewal_grace=0"
)
OPERATOR = "ZLAYER_ADDR=127.0.0.1:4669 ZLAYER_TOKEN_FILE=/var/lib/other/admin.token zlayerd"
WORKER = "zlayerd setup worker --server 10.0.0.1:4670 --token-file join.token"
DATA = "/var/lib/zlayerd-worker"
#: Gives the worker a certificate for its own key that has just expired.
EXPIRE = f"""
from datetime import UTC, datetime, timedelta
from pathlib import Path
from cryptography import x509
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.profiles import pem
file = Path("{DATA}/worker/identity/cert.pem")
old = x509.load_pem_x509_certificate(file.read_bytes())
sign = Authority.open(Path("/var/lib/other/cluster")).sign_worker
end = datetime.now(UTC) - timedelta(seconds=2)
file.write_bytes(pem(sign(1000, old.public_key(), serial=old.serial_number, not_after=end)))
"""


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Machine]:
    with machine(tmp_path) as made:
        yield made


def start_other(host: Machine, token: str) -> None:
    host.run(f"{OTHER} >other.log 2>&1 &")
    host.wait_for("grep 'server is up' other.log")
    host.wait_for(f"{OPERATOR} token create {token} --out join.token")


def drop(host: Machine, rule: str) -> None:
    require(nft="nftables")
    chain = "add chain inet test input {type filter hook input priority 0;}"
    host.run(f"nft 'add table inet test; {chain}; add rule inet test input {rule} drop'")


def test_a_removed_worker_joins_as_a_new_node_after_asking(host: Machine):
    start_other(host, "--uses 2")
    host.run(f"{WORKER} --wait 0; grep ^cluster_id: /etc/zlayer/worker.yaml")
    host.run(f"systemctl stop zlayerd-worker; {OPERATOR} node remove 1000 --yes")
    key = host.run(f"cat {DATA}/worker/identity/key.pem")
    assert "Join as a new worker?" in host.run(WORKER, 2)
    assert "joined: node 1001" in host.run(f"{WORKER} --yes")
    assert host.run(f"cat {DATA}/worker/identity/set-aside-*/key.pem") == key


@pytest.mark.slow
def test_a_worker_that_was_long_absent_comes_back_as_itself(host: Machine):
    start_other(host, "--uses 2")
    host.run(f"{WORKER} --wait 0; systemctl stop zlayerd-worker; python -c '{EXPIRE}'")
    assert "expired too long ago" in host.run("zlayerd setup worker", 1)
    assert "joined: node 1000" in host.run("zlayerd setup worker --token-file - < join.token")


@pytest.mark.slow
def test_a_clone_becomes_a_new_node_and_a_refused_token_changes_nothing(host: Machine):
    start_other(host, "--uses 2")
    host.run(f"{WORKER}; systemctl stop zlayerd-worker; cp -a {DATA} /var/lib/original")
    host.run("zlayerd worker --server 10.0.0.1:4670 --data-dir /var/lib/original >w.log 2>&1 &")
    host.wait_for("grep connected w.log")
    assert "joined: node 1001" in host.run(f"{WORKER} --yes")
    host.run(f"test -f {DATA}/set-aside-*/worker/identity/key.pem")
    before = host.settings()
    assert f"move the files of {DATA} to" in host.run(f"{WORKER} --as-new --yes", 5)
    assert host.settings() == before
    assert "joined: node 1001" in host.run(WORKER)


@pytest.mark.slow
def test_the_first_server_is_replaced_and_then_moves_to_ipv6(host: Machine):
    host.run("zlayerd setup server --advertise 10.0.0.2")
    host.run("zlayerd token create --role server --uses 2 --out server.token")
    host.run(f"{OTHER} --join server.token --server 10.0.0.2:3670 >other.log 2>&1 &")
    host.wait_for("zlayerd raft peers | grep voter")
    again = "zlayerd setup server --as-new --server 10.0.0.1:4670 --token-file server.token --yes"
    assert "may need its vote" in host.run(again, 1)
    host.run(f"zlayerd kv put kept yes; {OPERATOR} raft remove 1 --yes")
    host.wait_for("systemctl show zlayerd | grep MainPID=0")
    assert "error: server 1 was removed" in host.run("zlayerd doctor", 3)
    assert "ready: server 3" in host.run(again)
    host.run("test -d /var/lib/zlayerd/set-aside-*/control")

    host.run("ip address del 10.0.0.2/32 dev lo; ip address add fd00::2/128 dev lo nodad")
    found = host.run("zlayerd doctor", 3)
    assert "10.0.0.2 is no address of this machine" in found
    assert "firewall" not in found
    assert "ready: server 3" in host.run("zlayerd setup server --advertise fd00::2")
    for port in (3669, 3670, 3671):
        host.wait_for(f"{OPERATOR} raft peers -o json | grep -F '[fd00::2]:{port}'")
    assert host.run("zlayerd kv get kept").strip() == "yes"


@pytest.mark.slow
def test_a_server_is_not_ready_while_the_raft_port_of_the_leader_is_closed(host: Machine):
    start_other(host, "--role server")
    drop(host, "tcp dport 4671")
    join = "zlayerd setup server --advertise 10.0.0.2 --server 10.0.0.1:4670"
    join += " --token-file join.token"
    assert "10.0.0.1:4671, can't be reached" in host.run(f"{join} --wait 5s", 6)
    assert "Raft port 10.0.0.1:4671" in host.run("zlayerd doctor", 3)
    assert "ready: server 2" in host.run(f"nft delete table inet test; {join}")


@pytest.mark.slow
def test_a_worker_is_not_ready_with_noexec_or_on_a_path_that_drops_large_packets(host: Machine):
    start_other(host, "")
    host.run("mkdir /run/disk; mount -t tmpfs -o noexec tmpfs /run/disk")
    assert "noexec" in host.run(f"{WORKER} --data-dir /run/disk/worker", 1)
    drop(host, "tcp sport 4670 meta length gt 4000")
    said = host.run(WORKER, 3)
    assert "drops large packets" in said
    assert "has joined" not in said
    assert "has joined" in host.run(f"nft delete table inet test; {WORKER}")


@pytest.mark.slow
def test_systemd_is_asked_to_wait_for_a_replica_that_stops_slowly(host: Machine):
    start_other(host, "")
    host.run(f"{WORKER} --set services.stop_timeout=0")
    host.path("/run/home/db.yaml").write_text(
        "name: db\nstop: {timeout: 10m}\nupdate: {healthy_for: 1s}\n"
        "exec: [sh, -c, \"trap '' TERM; until test -e /run/saved; do sleep 1; done\"]\n"
    )
    host.run(f"{OPERATOR} service apply -f db.yaml --wait; kill {host.pid('zlayerd-worker')}")
    host.wait_for("test -s /run/systemd/system/zlayerd-worker.service.extended")
    host.run("touch /run/saved")
    host.wait_for("systemctl show zlayerd-worker | grep ExecMainStatus=0")
