"""`zlayerd setup` and `zlayerd doctor` with real daemons and accounts, in namespaces."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.inside.caller import AS_ROOT
from tests.cluster.machines.machine import Machine, machine
from tests.requirements import require

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900), AS_ROOT]

SERVER = "zlayerd setup server --advertise 10.0.0.1"
WORKER = "zlayerd setup worker --server 10.0.0.1:3670 --name w1"
DATABASE = """printf '%s' 'name: db
exec: [sh, -c, "echo $$ >> $VOLUME_DATA/starts; exec sleep 3600"]
volumes: {data: {}}
update: {healthy_for: 0s}' > db.yaml; zlayerd service apply -f db.yaml --wait"""


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Machine]:
    require(crun="crun", podman="podman")
    with machine(tmp_path) as made:
        yield made


def failures(host: Machine) -> dict[str, str]:
    """The fix of each check that fails, by daemon and name."""
    found = host.json("zlayerd doctor -o json", None)
    failed = [one for one in found["checks"] if one["status"] == "failed"]
    assert found["ok"] == (not failed)
    return {f"{one['daemon']} {one['name']}": one["fix"] for one in failed}


def test_two_commands_set_up_a_cluster_and_the_doctors_fixes_work(host: Machine):
    said = host.run(f"umask 077; {SERVER}")
    assert "the server is ready" in said
    assert "zlayerd context add" in said
    assert "save the keys in /var/lib/zlayerd/cluster and the data of volumes separately" in said
    host.wait_for("ls /var/lib/zlayerd-backups/*/cluster.zlb")
    (line,) = re.findall(r"^  (zlayerd setup worker .*)", said, re.MULTILINE)
    assert host.path("/etc/zlayer/join.token").stat().st_mode & 0o777 == 0o600
    token = host.path("/etc/zlayer/join.token").read_text().strip()
    assert token not in said

    before = host.settings()
    host.run("cp /etc/zlayer/join.token .")
    # Only the cluster can tell that this token does not allow the label.
    assert "gpu" in host.run(f"{line} --label gpu=a100", 5)
    assert host.settings() == before

    assert "the worker has joined" in host.run(f"{line} --name w1")
    assert host.run("zlayerd run -- id -un").splitlines()[-1] == "zlayer-apps"
    assert host.run("stat -c %U /var/lib/zlayerd /var/lib/zlayerd-worker") == "zlayer\nroot\n"
    holders = host.run("grep -rlFf join.token /etc/zlayer /etc/systemd/system")
    assert holders == "/etc/zlayer/join.token\n"

    host.run("echo '# mine' | tee -a /etc/systemd/system/zlayerd-worker-guard.service")
    before, pid = host.settings(), host.pid("zlayerd-worker")
    assert host.run("zlayerd setup worker").startswith("nothing to change\n")
    assert (host.settings(), host.pid("zlayerd-worker")) == (before, pid)

    host.run(
        "systemctl disable zlayerd; chmod 644 /var/lib/zlayerd/admin.token;"
        " userdel zlayer-apps; chown 4321 /var/lib/zlayerd-worker/worker/identity/key.pem;"
        ' mount --bind /dev/null "$(command -v podman)"'
    )
    fixes = failures(host)
    assert "podman" in fixes.pop("worker images")
    assert set(fixes) == {
        *("server unit", "server data-folder", "worker data-folder", "worker replica-account")
    }
    host.wait_for("zlayerd node inspect w1 | grep -E 'failed +images +podman must be installed'")
    host.run("; ".join(["umount /usr/bin/podman", *fixes.values()]))
    assert not failures(host)


@pytest.mark.slow
def test_bad_input_changes_nothing(host: Machine):
    before = host.settings()
    assert "+ExecStart=" in host.run(f"{SERVER} --dry-run")
    assert "run it as root" in host.run(f"runuser -u nobody -- env PATH=$PATH {SERVER}", 2)
    assert "no address of this machine" in host.run("zlayerd setup server --advertise 10.9.9.9", 1)
    listen = "import socket, subprocess, sys; s = socket.create_server(('', 3670));"
    listen += " sys.exit(subprocess.call(sys.argv[1:]))"
    assert "port is in use" in host.run(f'python -c "{listen}" {SERVER}', 1)
    assert "token" in host.run(f"echo nonsense | {WORKER} --token-file -", 5)
    assert host.settings() == before

    host.run(f"{SERVER}; zlayerd token create --role server --out server.token")
    host.run("zlayerd token create --out old.token")
    host.run("zlayerd token revoke $(zlayerd token inspect old.token -o name)")
    before = host.settings()
    assert "not for a worker" in host.run(f"{WORKER} --token-file server.token", 5)
    assert "revoked" in host.run(f"{WORKER} --token-file old.token", 5)
    elsewhere = "zlayerd setup worker --server 10.0.0.2:1 --token-file old.token"
    assert "can't be reached" in host.run(elsewhere, 6)
    assert host.settings() == before

    host.run("zlayerd setup server --remove; mv /var/lib/zlayerd /var/lib/other")
    host.run("zlayerd setup server")
    rejoin = "zlayerd setup server --server 10.0.0.1:3670 --token-file server.token"
    assert "belongs to cluster" in host.run(rejoin, 1)


@pytest.mark.slow
def test_setup_takes_over_manually_installed_units_and_keeps_their_volumes(host: Machine):
    host.run(
        "useradd --system zlayer; cd /etc/systemd/system;"
        " zlayerd systemd print server > zlayerd.service; systemctl enable zlayerd;"
        " systemctl start zlayerd; zlayerd status --wait 60s; zlayerd token create --out /run/t;"
        " zlayerd systemd print worker --server 127.0.0.1:3670 --token-file /run/t --set name=w1"
        " --set services.stop_timeout=0 > zlayerd-worker.service; systemctl start zlayerd-worker"
    )
    host.run(DATABASE)
    node = host.run("zlayerd node ls -o name")
    before = host.settings()
    assert failures(host)["server data-folder"].startswith("zlayerd setup worker")
    assert "can't share a folder" in host.run("zlayerd setup server --yes", 1)
    asked = host.run("zlayerd setup worker", 2)
    assert "-LoadCredential=" in asked
    assert "Move the worker's files" in asked
    assert host.settings() == before

    host.run("zlayerd setup worker --yes; zlayerd setup server --yes")
    starts = "/var/lib/zlayerd-worker/worker/services/work/volumes/db.0/data/starts"
    host.wait_for(f"test $(wc -l < {starts}) = 2")
    assert host.run("zlayerd node ls -o name") == node
    assert "stop_timeout: 0" in host.path("/etc/zlayer/worker.yaml").read_text()
    assert host.path("/etc/systemd/system/zlayerd-worker.service.old").exists()

    host.run("zlayerd setup worker --set log.level=debug")
    assert len(host.path(starts).read_text().split()) == 2, "a restart keeps the replica"
    host.run("zlayerd setup worker --remove")
    assert not host.path("/etc/systemd/system/zlayerd-worker.service").exists()
    assert "the worker has joined" in host.run("zlayerd setup worker")
    host.wait_for(f"test $(wc -l < {starts}) = 3")
    assert host.run("zlayerd node ls -o name") == node


@pytest.mark.slow
def test_another_server_joins_and_an_interrupted_setup_resumes(host: Machine):
    first = "--data-dir /var/lib/first --http 127.0.0.1:4669 --workers 10.0.0.1:4670"
    operator = "ZLAYER_ADDR=127.0.0.1:4669 ZLAYER_TOKEN_FILE=/var/lib/first/admin.token zlayerd"
    host.run(f"zlayerd server {first} --raft 10.0.0.1:4671 >first.log 2>&1 &")
    host.wait_for(f"{operator} token create --role server --out server.token")
    join = "zlayerd setup server --advertise 10.0.0.2 --server 10.0.0.1:4670"
    join += " --token-file server.token"
    # The link of `systemctl enable` can't be made, after the join.
    host.run("touch /etc/systemd/system/multi-user.target.wants")
    assert "the same command goes on" in host.run(join, 1)
    host.run("rm /etc/systemd/system/multi-user.target.wants")
    assert "the server is ready: server 2" in host.run(join)
    peers = host.json(f"{operator} raft peers -o json")["items"]
    assert [(one["voter"], one["api_addr"]) for one in peers][1] == (True, "10.0.0.2:3669")
    assert host.run(join).startswith("nothing to change\n")
    assert not failures(host)


@pytest.mark.slow
def test_the_doctor_names_what_a_worker_without_root_lacks(host: Machine):
    host.run(f"{SERVER}; {WORKER} --user zlayer-apps --token-file /etc/zlayer/join.token")
    assert host.run("zlayerd run --sandbox -- id -un").splitlines()[-1] == "zlayer-apps"
    assert not failures(host)
    host.run("systemctl stop zlayerd; echo 'title: a' >> /etc/zlayer/server.yaml")
    host.run("chown -R nobody /var/lib/zlayerd-worker")
    fixes = failures(host)
    assert {"server unit", "server configuration", "worker data-folder"} <= set(fixes)
    host.run(fixes["worker data-folder"])
    assert set(failures(host)) == {"server unit", "server configuration", "worker servers"}


@pytest.mark.slow
def test_a_single_node_runs_jobs_and_a_laptop_reaches_it(host: Machine):
    said = host.run("zlayerd setup server --single-node --advertise 10.0.0.1")
    assert host.run("zlayerd run --sandbox -- id -un").splitlines()[-1] == "zlayer-apps"
    (create,) = re.findall(r"`(zlayerd api-token create .*)`", said)
    (connect,) = re.findall(r"^  (zlayerd context add .*)", said, re.MULTILINE)
    assert "Ready" in host.run(f"{create}; {connect}; zlayerd node ls")
    waits = host.run("grep ^ExecStartPre= /etc/systemd/system/zlayerd-guard.service")
    assert waits.split()[-1] == "/var/lib/zlayerd/cluster"
    assert host.run("zlayerd setup server").startswith("nothing to change\n")
    assert not failures(host)
