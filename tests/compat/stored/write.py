"""Has a release store data of every format that it has, and packs it with what it means."""

import json
import os
import shutil
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from tests.builds import Build
from tests.compat.stored import (
    applications,
    dev_cluster,
    guard,
    held_update,
    network,
    objects,
    raft_log,
    samples,
    slurm,
    team,
)
from tests.compat.stored.site import WRITTEN_S, Site, address, flat, site
from tests.harness import eventually
from tests.patience import LONG_PATIENCE

#: In the archive: what the release said that it had stored.
WRITTEN = "written.json"

#: The releases that have no `RaftLog`, private networks or `srun`.
BEFORE_0_4 = {"2d6d296", "274068e", "a44bb0f0", "6179a854", "d1e3f06e"}
#: The releases that have no scheduled backups or `dev --data-dir`, and no recorded held update.
BEFORE_0_5 = {*BEFORE_0_4, "6e8c8afa"}
#: The releases that have no replicated objects.
BEFORE_0_6 = {*BEFORE_0_5, "f03197cd"}

#: What is kept of a guard's folder: the replicas' folders and volumes, kept files, and images.
_USERS_DATA = {"work", "volumes-made", "kept", "leftovers", "images"}


def write(build: Build, scratch: Path, archive: Path) -> None:
    """Writes the archive. It keeps modes and empty folders, which git does not."""
    root = scratch / "data"
    root.mkdir(mode=0o700)
    for name, text in samples.SERVERS.items():
        (root / f"{name}.yaml").write_text(text)
    with network.own_network(), site(build, root, scratch, WRITTEN_S) as running:
        running.start_server("first")
        running.wait("first")
        # The first release has none of services, clients, API tokens, contexts and sealed keys.
        is_later = running.offers("services")
        written = {"configurations": _configurations(running), "servers": {}}
        _cluster(running, written, is_later)
        for name in ("single", "static") if is_later else ("single",):
            _lone_server(running, name, written, is_later)
        if raft_log.is_offered(running):
            raft_log.write(running)
        if dev_cluster.is_offered(running):
            written["dev_ports"] = dev_cluster.write(running)
        if objects.is_offered(running):
            written["objects"] = objects.write(running)
    if is_later:
        guard.write(build.guard(), root / "guard", scratch)
    if "next_run_ms" in written:
        guard.write(build.guard(), root / "lane", Path(tempfile.mkdtemp(dir=scratch)), is_lane=True)
    (root / WRITTEN).write_text(json.dumps(written, indent=1))
    # What belongs to processes that ran here: sockets, pids, and paths of this machine.
    guards = [lock.parent for lock in root.glob("*/**/guard.lock")]
    of_guards = [path for one in guards for path in one.iterdir() if path.name not in _USERS_DATA]
    for path in (*root.glob("*/run"), *root.glob("dev/*/run"), *of_guards):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    with tarfile.open(archive, "x:xz") as packed:
        for path in sorted(root.iterdir()):
            packed.add(path, path.name, filter=_without_owner)


def unpack(archive: Path, to: Path) -> Any:
    """Unpacks an archive with its modes; returns what the release said that it had stored."""
    to.mkdir(mode=0o700)
    with tarfile.open(archive) as packed:
        packed.extraction_filter = lambda member, _: member  # The default drops folders' modes.
        packed.extractall(to)
    return json.loads((to / WRITTEN).read_text())


def _without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    if member.isdev():  # Podman makes one in its store whenever it is missing.
        return None
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return member


def _secret(running: Site, name: str, text: str) -> str:
    with open(running.root / name, "x", opener=lambda p, f: os.open(p, f, 0o600)) as file:
        file.write(text)
    return name


def _token(running: Site, name: str, **wish: Any) -> str:
    wish |= {"name": name, "ttl_secs": 86_400}
    made = running.send("first", "POST", "cluster/tokens", wish)
    return _secret(running, f"{name}.token", made["token"])


def _configurations(running: Site) -> dict[str, Any]:
    shown = {}
    for name, text in samples.CONFIGURATIONS.items():
        (running.root / name).write_text(text)
        document = json.loads(running.zlayerd("config", "show", "-c", name, "-o", "json"))
        shown[name] = flat("", document)
    return shown


def _fill(running: Site, *servers: str) -> Any:
    lines = running.run("-c", samples.FILL, *servers).splitlines()  # 2d6d296 logs there too.
    return json.loads(next(line for line in lines if line.startswith('{"values"')))


def _declare(running: Site, server: str, name: str, service: dict[str, Any]) -> None:
    running.send(server, "PUT", f"services/{name}", {"name": name, **service})


def _cluster(running: Site, written: dict[str, Any], is_later: bool) -> None:
    """Two servers and a worker. Each kind of record is in the snapshot and in a later entry."""
    if is_later:
        _secret(running, "joined.passphrase", "a passphrase for tests, and for nothing else")
    token = _token(running, "servers", role="server")
    running.start_server("joined", "--join", token, "--server", address("first", 1))
    running.wait("joined")
    eventually(
        lambda: sum(peer["voter"] for peer in running.get("first", "raft/peers")["items"]) == 2,
        within=LONG_PATIENCE,
        what="two voters",
    )
    token = _token(running, "used", uses=3, labels={"site": "x"}, labels_allowed=["gpu"])
    running.start_worker("worker", "--token-file", token, "--label", "gpu=a100")
    _token(running, "unused")
    _records(running, "before", is_later)
    if is_later:
        _declare(running, "first", "running", samples.RUNNING_SERVICE)
        token = _token(running, "client", role="client", grants=["kv:rw:app/"])
        running.run("-c", samples.CLIENT, token)
        secret = (running.root / "before.api-token").read_text()
        running.zlayerd("context", "add", "kept", address("first"), "--token-file=-", stdin=secret)
        running.zlayerd("context", "use", "kept")
    if running.offers("jobs"):
        _jobs(running)
        written["next_run_ms"] = running.get("first", "jobs/yearly")["next_run_ms"]
    if running.offers("projects"):
        written["team"] = team.write(running)
    if running.offers("applications"):
        written["applications"] = applications.write(running)
    if slurm.is_offered(running):
        written["slurm"] = slurm.write(
            running, _token(running, "pair", uses=2, labels=slurm.LABELS)
        )
    if network.is_offered(running):
        written["network"] = network.write(running, _token(running, "net", labels=network.LABELS))
    has_schedule = "backups.every" in running.zlayerd("config", "reference")
    if has_schedule:
        token = _token(running, "ledger", labels=held_update.LABELS)
        held_update.write(running, token)

    running.kill("first")
    filled = _fill(running, "first", "joined")
    running.start_server("first")
    running.wait("first")
    _records(running, "after", is_later)
    for name in ("first", "joined"):
        written["servers"][name] = {**filled, "state": running.state(name)}
    (running.root / "backup").write_bytes(running.request("first", "GET", "raft/snapshot").content)
    if has_schedule:
        written["scheduled_backup"] = _scheduled_backup(running)
    running.kill("joined", "first", "worker")


def _scheduled_backup(running: Site) -> str:
    """Restarts a server with a schedule; returns the folder of its first backup."""
    running.start_server("first", "--set", f"backups.dir={running.root / 'scheduled'}")
    (folder,) = eventually(
        lambda: list(running.root.glob("scheduled/[0-9]*-server-1")),
        within=LONG_PATIENCE,
        what=running.processes["first"].text,
    )
    return str(folder.relative_to(running.root))


def _jobs(running: Site) -> None:
    """Stores a secret, an artifact, a schedule, and a run whose lane has a task that runs."""
    (running.root / "work/app").mkdir(parents=True)
    for name, text in samples.WORK.items():
        (running.root / "work" / name).write_text(text)
    admin = ("--addr", address("first"), "--token-file", "first/admin.token")
    running.zlayerd("secret", "put", "password", "-", *admin, stdin=samples.SECRET)
    running.zlayerd("job", "apply", "-f", "work/shards.yaml", "-f", "work/yearly.yaml", *admin)
    eventually(
        lambda: running.get("first", "jobs/shards")["run"]["failed"] == 1,
        within=LONG_PATIENCE,
        what="the second task has failed",
    )


def _records(running: Site, name: str, is_later: bool) -> None:
    """Makes a drained node and a revoked token; where they exist, an API token and a service."""
    node = running.start_worker(name, "--token-file", "used.token")
    running.send("first", "PUT", f"cluster/nodes/{node['id']}/drain", {"draining": True})
    running.processes[name].terminate()
    shutil.rmtree(running.root / name)
    revoked = running.send("first", "POST", "cluster/tokens", {"name": name})
    running.send("first", "DELETE", f"cluster/tokens/{revoked['jti']}", None)
    if is_later:
        made = running.send("first", "POST", "cluster/api-tokens", {"name": name, "scope": "read"})
        _secret(running, f"{name}.api-token", made["secret"])
        _declare(running, "first", name, samples.FULL_SERVICE)


def _lone_server(running: Site, name: str, written: dict[str, Any], is_later: bool) -> None:
    """A server with a log of its own. Mode `static` has no values, and so gets no snapshot."""

    def start_and_declare(service: str) -> None:
        running.start_server(name)
        running.wait(name)
        if is_later:
            _declare(running, name, service, samples.FULL_SERVICE)

    start_and_declare("before")
    running.kill(name)
    filled = {} if name == "static" else _fill(running, name)
    start_and_declare("after")
    written["servers"][name] = {**filled, "state": running.state(name)}
    running.kill(name)
