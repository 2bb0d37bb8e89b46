"""The environment that entrypoints of well-known images expect, here and under `podman run`."""

import contextlib
import os
import shutil
import socket
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.containers.registry import busybox, with_libraries
from tests.cluster.containers.rig import MARKS, Rig
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native.errors import Refused

pytestmark = MARKS

#: Prints the name of each assumption that holds, and what it finds in its volumes.
ENTRYPOINT = rb"""#!/bin/sh
holds() { name=$1; shift; if (eval "$*") >/dev/null 2>&1; then echo "$name"; fi; }
as_app() { /bin/setpriv --reuid=1234 --regid=1235 --clear-groups "$@"; }
# s6-overlay, and cron jobs that write to the log
holds process-1 '[ $$ = 1 ]'
sh -c 'echo written-to-process-1 >/proc/1/fd/1' && echo log-of-process-1
holds programs-in-run 'mkdir -p /run/s6 && cp /bin/busybox /run/s6/true && /run/s6/true'
# PostgreSQL 18 and MariaDB
holds subfolder-of-a-volume 'mkdir -p /db/18/d && chown app /db/18/d && as_app touch /db/18/d/x'
holds setgid-folder 'mkdir /run/db && chown app:app /run/db && chmod 3775 /run/db && [ -g /run/db ]'
holds descriptors-by-name 'echo x | cat /dev/fd/0'
holds secret-file '[ "$(as_app cat /run/secrets/word)" = swordfish ]'
holds shared-memory 'as_app touch /dev/shm/x'
holds own-cgroup 'cat /proc/self/cgroup'
# Redis
holds empty-data-folder '[ -z "$(ls -A /data)" ]'
holds drops-capabilities 'as_app /bin/setpriv --nnp true && /bin/setpriv --bounding-set=-all true'
# nginx
echo written-through-a-link >/var/log/error.log && echo log-links
holds edits-its-settings 'sed -i s/old/new/ /etc/app/default.conf'
holds read-only-setting '[ "$(cat /etc/app/own.conf)" = own ] && ! touch /etc/app/own.conf'
# RabbitMQ
holds own-name 'grep -w "$(hostname)" /etc/hosts && [ "$(cat /etc/hostname)" ]'
holds needed-service 'grep "^127.0.0.1.*[[:space:]]db\>" /etc/hosts'
stat -c '%n %u %a' /data /home/app/sticky
cd /home/app/private && find . | sort | xargs stat -c '%n %u %a %F'
echo done
[ "$1" = once ] && exit
trap 'echo stopping; exit 7' QUIT
while :; do sleep 0.05; done
"""
FOUND = """
process-1 log-of-process-1 programs-in-run subfolder-of-a-volume setgid-folder descriptors-by-name
secret-file shared-memory own-cgroup empty-data-folder drops-capabilities log-links
edits-its-settings read-only-setting own-name needed-service written-through-a-link
written-to-process-1 done
""".split()  # noqa: SIM905 - names as the script prints them
IN_VOLUMES = [
    "/data 0 755",
    "/home/app/sticky 1234 1777",
    ". 1234 700 directory",
    "./kept 1234 755 regular file",
    "./link 1234 777 symbolic link",
    "./replaced 1234 755 directory",
    "./replaced/new 1234 755 regular file",
]
VOLUMES = {"db": "/db", "data": "/data", "open": "/home/app/sticky", "seeded": "/var/site"}


@pytest.fixture(scope="module")
def image(rig: Rig) -> str:
    site = "/home/app/private"
    lower = {f"{site}/{name}": b"x" for name in ("kept", "gone", "replaced/old")}
    lower |= {"/etc/app/default.conf": b"old", "/start": ENTRYPOINT}
    upper = {
        f"{site}/.wh.gone": b"",
        f"{site}/replaced/.wh..wh..opq": b"",
        f"{site}/replaced/new": b"x",
        f"{site}/link": "/etc/passwd",
        "/var/site": site,
        "/var/log/error.log": "/dev/stdout",
        "/home/app/sticky/x": b"",
    }
    layers = ({**busybox(), **lower}, {**with_libraries("setpriv"), **upper})
    run = {"Entrypoint": ["/start"], "StopSignal": "SIGQUIT"}
    return rig.pinned(rig.registry.push("official:1", *layers, **run))


def lines(rig: Rig, name: str) -> list[str]:
    return [one.text for one in rig.api.services.logs(name) if one.stream != "guard"]


@pytest.fixture(scope="module")
def official(rig: Rig, image: str) -> Iterator[str]:
    rig.api.secrets.put("word", "swordfish")
    quick = {"update": {"healthy_for": "0s"}, **rig.on("root")}
    rig.service("db", ports={"sql": free_port()}, **quick)
    volumes = {name: {"at": at, "seed": name == "seeded"} for name, at in VOLUMES.items()}
    files = {
        "word": {"secret": "word", "at": "/run/secrets/word"},
        "own": {"text": "own", "at": "/etc/app/own.conf"},
    }
    keys = {"image": image, "init": False, "needs": ["db"], "env": {"DB_HOST": "db"}, **quick}
    rig.service("official", "", volumes=volumes, files=files, restart={"delay": "10ms"}, **keys)
    eventually(lambda: "done" in lines(rig, "official"), within=PATIENCE, what="its entrypoint")
    yield "official"
    rig.end("official")
    rig.end("db")


def test_an_entrypoint_finds_the_environment_that_official_images_expect(
    rig: Rig, official: str
) -> None:
    expected = {*FOUND, *IN_VOLUMES}
    eventually(
        lambda: {*lines(rig, official)} == expected,
        within=PATIENCE,
        what=lambda: str({*lines(rig, official)} ^ expected),
    )
    slot = rig.folder("root") / "work/volumes/official.0"
    assert (slot.stat().st_uid, stat.S_IMODE(slot.stat().st_mode)) == (0, 0o700)
    declared = rig.api.services.get(official).declared
    assert rig.api.services.apply(declared, dry_run=True).version == 1


@pytest.mark.slow
def test_podman_gives_the_entrypoint_the_same_environment(image: str, tmp_path: Path) -> None:
    (tmp_path / "word").write_text("swordfish")
    (tmp_path / "own").write_text("own")
    (tmp_path / "containers.conf").write_text('[engine]\nlock_type="file"\nevents_logger="none"\n')
    # crun refuses a machine with both versions of cgroups.
    hybrid = "mount --bind /sys/fs/cgroup/unified /sys/fs/cgroup 2>/dev/null"
    script = f'{hybrid}; mount -t tmpfs none /run; CONTAINERS_CONF=$PWD/containers.conf exec "$@"'
    command = ["unshare", "--mount", "sh", "-c", script, "-", "podman", f"--root={tmp_path}/store"]
    command += ["--cgroup-manager=cgroupfs", "run", "--rm", "--quiet", "--tls-verify=false"]
    command += ["--network=host", "--cgroups=disabled", "--add-host=db:127.0.0.1"]
    command += ["--ulimit=nofile=1024", "--ulimit=nproc=1024"]  # Its defaults may be too high here.
    command += [
        f"-v={tmp_path}/word:/run/secrets/word:ro",
        f"-v={tmp_path}/own:/etc/app/own.conf:ro",
    ]
    # Podman 4.3 would give a volume at a link the owner and mode of the link itself.
    places = VOLUMES | {"seeded": "/home/app/private"}
    command += [f"-v={name}:{at}" for name, at in places.items()]
    done = subprocess.run(
        [*command, image, "once"], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert {*(done.stdout + done.stderr).splitlines()} == {*FOUND, *IN_VOLUMES}


def test_exec_resolves_user_names_in_the_image(rig: Rig, official: str) -> None:
    script = ["sh", "-c", "echo $(id -u) $(id -G) $HOME $(grep CapEff /proc/self/status)"]
    said = rig.shown("exec", "--user", "app", official, "--", *script)
    assert said == "1234 1235 44 /home/app CapEff: 0000000000000000\n"
    assert rig.api.exec(official, script, user="77:video").stdout.startswith(b"77 44 / ")
    for name, why in (("nobody-here", "neither its image nor"), ("", "must be USER or")):
        with pytest.raises(Refused, match=why):
            rig.api.exec(official, ["touch", "/tmp/ran"], user=name)
    rig.sh(official, "test ! -e /tmp/ran")


def test_the_container_restarts_when_pid_1_exits_and_a_volume_is_seeded_only_once(
    rig: Rig, official: str
) -> None:
    rig.api.exec(official, ["sh", "-c", "rm /var/site/kept; kill -QUIT 1"])
    eventually(lambda: lines(rig, official).count("done") == 2, within=PATIENCE, what="a restart")
    assert lines(rig, official).count("./kept 1234 755 regular file") == 1
    assert any('"code":7' in one.text for one in rig.api.services.logs(official))


@pytest.mark.parametrize("worker", ["root", "user"])
def test_process_1_gets_the_stop_signal_and_gives_its_exit_code(rig: Rig, worker: str) -> None:
    keys = {"image": rig.pinned(rig.image), "init": False, **rig.on(worker)}
    assert "'exit': 41" in str(rig.job(f"first-{worker}", "sleep 600 & exit $((40 + $$))", **keys))
    script = "trap 'echo $$ >$REPLICA_DIR/said; exit' TERM; touch /tmp/up; sleep 600 & wait"
    health = {"exec": ["test", "-e", "/tmp/up"], "every": "500ms", "timeout": "60s"}
    volumes = {"home": {"at": "/home/new", "seed": True}}
    name = f"one-{worker}"
    rig.service(name, script, health=health, stop={"timeout": "10m"}, volumes=volumes, **keys)
    rig.sh(name, "touch /home/new/x")
    if worker == "user":
        with pytest.raises(Refused, match="only the user 1234"):
            rig.api.exec(name, ["id"], user="root")
    else:
        assert rig.api.exec(name, ["chown", "5", "/home/new/x"], user="root").exit_code == 0
    rig.end(name)
    assert (rig.folder(worker) / f"work/{name}.0/said").read_text() == "1\n"


def low_port() -> int:
    for port in range(600, 1024):
        with socket.socket() as own, contextlib.suppress(OSError):
            own.bind(("127.0.0.1", port))
            return port
    raise AssertionError("no port below 1024 is free")


def test_a_user_binds_a_low_port_that_it_declares_unless_its_project_has_an_account(
    rig: Rig,
) -> None:
    port, keys = low_port(), {"image": rig.pinned(rig.image), **rig.on("root")}
    held = "grep CapEff /proc/self/status | cut -f2"
    script = f"httpd -p 127.0.0.1:{port} && {held}"
    assert int(rig.output("low", script, ports={"http": port}, **keys), 16) == 1 << 10
    assert int(rig.output("high", held, ports={"http": "auto"}, **keys), 16) == 0

    rig.api.projects.create("shop", user="nobody")
    service = {"exec": ["sleep", "600"], "ports": {"http": port}, **keys}
    answer = rig.put("services", "web?project=shop", **service).json()
    assert "runs as nobody, the account of project shop, and not as the image's" in str(answer)
    assert f"port {port} is privileged, and nobody may not bind it" in str(answer)
    eventually(
        lambda: "'state': 'healthy'" in str(rig.server.get("/api/v1/services/web", project="shop")),
        within=PATIENCE,
        what="its replica",
    )
    inside = ("exec", "--project=shop", "web")
    assert int(rig.shown(*inside, "--user=nobody", "--", "sh", "-c", held), 16) == 0
    code, _, said = rig.cli(*inside, "--user=root", "--", "id")
    assert code != 0
    assert "in project shop it runs as nobody alone" in said
    rig.end("web?project=shop")


def test_a_project_without_an_account_runs_an_image_as_the_user_that_it_names(rig: Rig) -> None:
    rig.api.projects.create("open")
    keys = {"image": rig.pinned(rig.image), "user": "101:102", **rig.on("root")}
    rig.put(
        "services", "web?project=open", exec=["sleep", "600"], update={"healthy_for": "0s"}, **keys
    )
    rig.shown("service", "scale", "--project=open", "web", "1", "--wait")
    assert rig.shown("exec", "--project=open", "web", "--", "id").startswith("uid=101 gid=102")
    rig.end("web?project=open")


@pytest.mark.slow
def test_a_worker_retries_a_hanging_container_check_and_then_runs_images(
    rig: Rig, tmp_path: Path
) -> None:
    crun = tmp_path / "crun"
    hang = f"mkdir {tmp_path}/once 2>/dev/null && sleep 35 && exit 1"
    crun.write_text(f'#!/bin/sh\nPATH=/usr/bin:/bin\n{hang}\nexec {shutil.which("crun")} "$@"\n')
    crun.chmod(0o755)
    rig.start("slow", prefix=["env", f"PATH={tmp_path}:{os.environ['PATH']}"])
    assert rig.output("late", "echo ran", image=rig.pinned(rig.image), **rig.on("slow")) == "ran"
    assert "trying again" in rig.workers["slow"].log.read_text()
