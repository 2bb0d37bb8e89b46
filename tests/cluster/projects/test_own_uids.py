"""Projects that are created without options can't read each other's data, or the cluster's keys."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cluster.inside.caller import open_folder
from tests.cluster.projects.team import Person
from tests.harness import ZLAYERD, Cluster, cluster, eventually
from tests.patience import PATIENCE
from tests.ports import free_ports_for_replicas

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(600),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root runs programs as other accounts"),
]

#: Gives a worker its own /run, so that the records of the accounts do not stay on this machine.
OWN_RUN = ("unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /run && exec "$@"', "sh")
#: Runs a worker without root, which can still read this checkout.
AS_USER = ("unshare", "--map-user=4321", "--map-group=4321")
PASSWORD = "made-up-for-prod"


def start_worker(running: Cluster, name: str, prefix: tuple[str, ...], *, separates: bool) -> None:
    settings = (f"project_accounts={str(separates).lower()}", f"ports={free_ports_for_replicas()}")
    args = [f"--set=services.{setting}" for setting in settings]
    running.start_worker(name, running.token(), args, [*prefix, *ZLAYERD])
    running.wait_states({name: "Ready"}, within=PATIENCE)


@contextlib.contextmanager
def projects(prefix: tuple[str, ...], *, separates: bool = True) -> Iterator[SimpleNamespace]:
    with open_folder() as root, cluster(root) as running, contextlib.ExitStack() as stack:
        start_worker(running, "w", prefix, separates=separates)
        admin = Person(stack, running.url, running.admin_token.read_text().strip())
        uids = {name: admin.api.projects.create(name).uid for name in ("prod", "lab")}
        people = {name: admin.invite(name, name) for name in uids}
        yield SimpleNamespace(cluster=running, admin=admin, uids=uids, **people)


@pytest.fixture(scope="module")
def site() -> Iterator[SimpleNamespace]:
    with projects(OWN_RUN) as made:
        yield made


def output(person: Person, service: str, script: str) -> str:
    code, printed = person.cli("exec", service, "--", "sh", "-ec", script)
    assert code == 0, printed
    return printed


def test_a_task_reads_nothing_of_another_project_or_of_the_daemons(site: SimpleNamespace) -> None:
    site.prod.api.secrets.put("db", PASSWORD)
    site.prod.serve(
        "web",
        'chmod 755 "$VOLUME_DATA"; echo $DB | tee "$VOLUME_DATA/row" note ~/note',
        env_from_secret={"DB": "db"},
        files={"db": {"secret": "db"}},
        volumes={"data": {}},
    )
    own = '"$VOLUME_DATA/row" "$REPLICA_DIR/note" ~/note "$REPLICA_FILES/db"'
    output(site.prod, "web", "until test -s ~/note; do sleep 0.1; done")  # It is written last.
    paths = output(site.prod, "web", f"grep -l {PASSWORD} {own}").split()
    assert len(paths) == 4
    root: Path = site.cluster.root
    logs = [path for path in root.glob("w/worker/services/logs/**/*") if path.is_file()]
    keys = [root / "w/worker/identity/key.pem", *root.glob("server/**/*.key")]
    assert logs
    assert all(path.exists() for path in keys)
    paths += map(str, (*logs, *keys, site.cluster.admin_token))
    script = (
        f'for path in {" ".join(paths)}; do ! test -r "$path" || echo "$path"; done;'
        " grep -ls '^DB=' -z /proc/[0-9]*/environ || true; id -u"
    )
    assert site.lab.run("look", script) == [str(site.uids["lab"])]
    (uid,) = site.admin.run("look", script)
    assert int(uid) == site.admin.api.projects.get("default").uid
    assert len({0, int(uid), *site.uids.values()}) == 4


def test_a_project_can_use_its_artifact_interpreter_home_and_copies(
    site: SimpleNamespace, tmp_path: Path
) -> None:
    (tmp_path / "app").mkdir()
    (tmp_path / "app/shop.py").write_text(
        "import getpass, pathlib, time\n"
        "def main():\n"
        "    pathlib.Path('user').write_text(getpass.getuser())\n"
        "    (pathlib.Path.home() / 'cache').touch()\n"
        "    time.sleep(3600)\n"
    )
    site.lab.serve("shop", exec=None, python="shop:main", artifact=str(tmp_path / "app"))
    output(site.lab, "shop", "until test -e ~/cache; do sleep 0.1; done")
    assert site.lab.cli("cp", "shop:user", str(tmp_path / "user"))[0] == 0
    assert (tmp_path / "user").read_text() == "zl-lab"
    assert site.lab.cli("cp", str(tmp_path / "user"), "shop:copy")[0] == 0
    assert output(site.lab, "shop", "stat -c %u copy") == str(site.uids["lab"])


def test_a_declared_low_port_is_the_only_privilege(site: SimpleNamespace) -> None:
    script = "grep -E '^Cap(Eff|Prm)' /proc/self/status | cut -f2"
    net_bind_service = f"{1 << 10:016x}"
    assert site.admin.run("low", script, ports={"a": 987}) == [net_bind_service] * 2
    assert site.admin.run("high", script, ports={"a": "auto"}) == ["0" * 16] * 2


def test_existing_work_switches_at_its_next_start_with_its_volumes() -> None:
    with projects(OWN_RUN, separates=False) as site:
        write = 'mkdir -p -m 700 "$VOLUME_DATA/a"; id -u >> "$VOLUME_DATA/a/starts"'
        read, uid = 'cat "$VOLUME_DATA/a/starts"', site.uids["prod"]
        shared = {"data": {"shared": True}}
        wait = f'until [ "$({read} | wc -l)" -ge %d ]; do sleep 0.1; done'
        site.prod.serve("db", write, volumes={"data": {}})
        site.prod.serve("web", write, volumes=shared)
        for name in ("db", "web"):
            output(site.prod, name, wait % 1)
        site.cluster.started_workers["w"].process.close()
        start_worker(site.cluster, "w", OWN_RUN, separates=True)
        assert output(site.prod, "db", "id -u") == "0"

        site.prod.serve("db", f"{write}; true", volumes={"data": {}})
        assert output(site.prod, "db", f"{wait % 2}; {read}") == f"0 {uid}"

        joining = {"volumes": shared, "accept_volumes": ["data"]}
        assert site.prod.run("beside", "id -u", **joining) == ["0"]
        assert site.prod.cli("service", "stop", "web", "--wait")[0] == 0
        assert site.prod.run("after", f"{write}; {read}", **joining) == ["0", str(uid)]


def test_a_worker_that_is_not_root_runs_a_project_only_once_it_is_trusted() -> None:
    with projects(AS_USER) as site:
        assert site.admin.run("plain", "id -u") == ["4321"]
        site.lab.api.services.apply({"name": "web", "exec": ["sleep", "3600"]})
        advice = "zlayerd project update lab --trusted"
        eventually(
            lambda: advice in str(site.lab.ask("GET", "services/web")), within=PATIENCE, what=advice
        )
        assert site.lab.cli(*advice.split()[1:])[0] != 0
        assert site.admin.cli(*advice.split()[1:])[0] == 0
        assert site.admin.api.projects.get("lab").trusted
        assert site.lab.run("trusted", "id -u") == ["4321"]
