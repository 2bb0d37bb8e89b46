"""Images: their settings, their digests, logins, the cache, and what can go wrong with them."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.cluster.containers.registry import ARCH, LOGIN, Registry, busybox, with_libraries
from tests.cluster.containers.rig import MARKS, Rig
from tests.cluster.inside.caller import write_tree
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ports import free_port
from zlayer_native.replicas.containers import copy_program

pytestmark = MARKS

NGINX = """
daemon off; user app; pid /tmp/pid; error_log /logs/error notice; events {}
http { access_log off; server { listen 127.0.0.1:PORT; return 200 "hello"; } }
"""
#: As the official image does it: root prepares the folder, and becomes the database's user.
POSTGRES = b"""#!/bin/sh -e
if [ $(id -u) = 0 ]; then chown app "$PGDATA"; exec /bin/setpriv --reuid app "$0" "$@"; fi
[ -e "$PGDATA/PG_VERSION" ] || initdb --no-sync
exec postgres -k /tmp -h "" "$@"
"""


@pytest.mark.parametrize("worker", ["root", "user"])
def test_the_images_settings_and_layers_are_applied(rig: Rig, worker: str) -> None:
    script = "echo $0 $(id -u):$(id -g) $HOME $PWD $PATH $(ls /a /b) && touch mine"
    image = rig.registry.push(
        "layers:1",
        {**busybox(), "/a/gone": b"", "/a/kept": b"", "/b/old": b"", "/home/app/x": b""},
        {"/a/.wh.gone": b"", "/b/.wh..wh..opq": b"", "/b/new": b""},
        arches=["s390x", ARCH],
        Entrypoint=["sh", "-c", script],
        Cmd=["${HOME}"],
        Env=["PATH=/bin"],
        User="app",
        WorkingDir="/home/app",
    )
    keys, rest = {"image": image, **rig.on(worker)}, "/bin /a: kept /b: new"
    said = rig.output(f"own-{worker}", **keys)
    assert said == f"${{HOME}} 1234:1235 /home/app /home/app {rest}"
    said = rig.output(f"set-{worker}", args=["${TASK_INDEX}"], user="root", workdir="/new", **keys)
    assert said == f"0 0:0 /root /new {rest}"
    said = rig.output(f"ids-{worker}", user="1234:50", **keys)
    assert said == f"${{HOME}} 1234:50 /home/app /home/app {rest}"


@pytest.mark.parametrize("worker", ["root", "user"])
def test_apply_says_that_the_images_health_check_is_not_run(
    rig: Rig, worker: str, caplog: pytest.LogCaptureFixture
) -> None:
    settings = {"Healthcheck": {"Test": ["CMD", "false"]}}
    image = rig.registry.push("checked:1", busybox(), Cmd=["sleep", "600"], **settings)
    name, services = f"checked-{worker}", rig.api.services
    keys = {"name": name, "image": image, "update": {"healthy_for": "0s"}, **rig.on(worker)}
    services.wait(services.apply(keys), timeout=PATIENCE)
    for said in (caplog.text, str(services.apply(keys).notes)):
        assert "HEALTHCHECK is not run" in said
    probed = services.apply({**keys, "health": {"exec": ["true"]}}, dry_run=True)
    assert "HEALTHCHECK" not in str(probed.notes)
    rig.end(name)


def test_an_nginx_image_without_a_shell_runs(rig: Rig, tmp_path: Path) -> None:
    port, accounts = free_port(), {k: v for k, v in busybox().items() if k.startswith("/etc")}
    files = {**with_libraries("nginx"), **accounts, "/var/lib/nginx/.keep": b""}
    files["/etc/nginx/nginx.conf"] = NGINX.replace("PORT", str(port)).encode()
    image = rig.registry.push(
        "nginx:1",
        files,
        Entrypoint=["nginx"],
        StopSignal="SIGQUIT",
        Volumes={"/logs": {}, "/cache": {}},
    )
    health = {"http": "/", "every": "100ms"}
    keys = {"volumes": {"logs": {"host": str(tmp_path), "at": "/logs"}}, **rig.on("root")}
    rig.service("nginx", "", image=image, ports={"http": port}, health=health, **keys)
    assert httpx.get(f"http://127.0.0.1:{port}", trust_env=False, timeout=PATIENCE).text == "hello"
    eventually(
        lambda: "nginx.0.image--cache" in [volume.name for volume in rig.api.volumes.list()],
        within=PATIENCE,
        what="the volume of the image",
    )
    assert b"successful" in rig.api.exec("nginx", ["nginx", "-t"]).stderr
    rig.api.cp("nginx:/etc/passwd", str(tmp_path))
    assert (tmp_path / "passwd").read_bytes() == accounts["/etc/passwd"]
    with pytest.raises(Exception, match="Permission denied"):
        rig.api.cp("nginx:/proc/1/root/etc", str(tmp_path))
    rig.end("nginx")
    assert "(SIGQUIT) received" in (tmp_path / "error").read_text()


@pytest.mark.parametrize("worker", ["root", pytest.param("user", marks=pytest.mark.slow)])
def test_postgresql_keeps_its_data_in_a_volume(rig: Rig, worker: str) -> None:
    home = Path(shutil.which("postgres")).resolve().parents[1]
    inside, share = f"/usr/lib/postgresql/{home.name}", f"share/postgresql/{home.name}"
    own = ("bin/postgres", "bin/initdb", "lib/plpgsql.so", "lib/dict_snowball.so")
    files = with_libraries(*(home / one for one in own[:2]), f"{inside}/bin/psql", "setpriv")
    del files["/bin/postgres"], files["/bin/initdb"]
    files |= {f"{inside}/{one}": home / one for one in own} | {"/start": POSTGRES}
    files |= {f"/usr/{share}": home.parents[2] / share}
    files |= {"/usr/share/zoneinfo": Path("/usr/share/zoneinfo")}
    env = [f"PATH={inside}/bin:/bin", "PGDATA=/data", "PGHOST=/tmp", "PGUSER=app"]
    image = rig.registry.push("db:1", busybox(), files, Entrypoint=["/start"], Env=env)
    keys = {"image": image, "volumes": {"data": {"at": "/data"}}, **rig.on(worker)}
    keys |= {"health": {"exec": ["psql", "-l"], "every": "500ms", "timeout": "60s"}}
    keys |= {"user": "app"} if worker == "user" else {}
    rig.service(name := f"db-{worker}", "", **keys)
    rig.sh(name, "psql postgres -c 'create table kept as select 42'")
    rig.end(name)
    rig.api.services.apply({"name": name, **keys}, accept_volumes=["data"])
    rig.api.services.wait(name, PATIENCE)
    assert rig.sh(name, "echo $VOLUME_DATA; psql postgres -Atc 'table kept'") == "/data\n42\n"
    rig.end(name)


def test_a_program_that_drops_root_can_still_read_its_files_and_artifact(
    rig: Rig, tmp_path: Path
) -> None:
    image = rig.registry.push("drops:1", busybox(), with_libraries("setpriv"))
    service = {"name": "drops", "image": image, "exec": ["sleep", "600"], **rig.on("root")}
    service |= {"artifact": str(write_tree(tmp_path, {"site/page": "page"}))}
    rig.api.services.apply(service | {"files": {"conf": {"text": "conf"}}})
    rig.wait_for("drops", "'state': 'healthy'")
    paths = rig.sh("drops", "echo $REPLICA_FILES/conf $PWD/site/page").split()
    read = ["/bin/setpriv", "--reuid=1234", "--regid=1235", "--clear-groups", "cat", *paths]
    assert rig.api.exec("drops", read).stdout == b"confpage"
    on_the_host = subprocess.run(["setpriv", *read[1:]], capture_output=True, check=False)
    assert on_the_host.stdout == b""
    assert all(Path(one).is_file() for one in paths)
    rig.end("drops")


def test_a_version_keeps_its_digest_when_the_tag_moves(rig: Rig) -> None:
    rig.on("root"), rig.on("user")
    keys = {"image": rig.registry.push("app:1", busybox(), {"/v": b"1"})}
    keys |= {"update": {"healthy_for": "0s"}, "replicas": 1}
    rig.service("app", **keys)
    rig.registry.push("app:1", busybox(), {"/v": b"2"})
    shown = rig.server.get("/api/v1/services/app")["spec"]
    assert rig.put("services", "app", **shown | {"replicas": 2}).json()["version"] == 1
    rig.shown("service", "scale", "app=2", "--wait")
    assert [rig.sh(f"app.{slot}", "cat /v") for slot in (0, 1)] == ["1", "1"]
    assert rig.shown("run", "--like", "app", "cat", "/v") == "1"
    notes = rig.put("services", "app", exec=["sh", "-c", "exec sleep 600"], **keys).json()["notes"]
    assert any(f"the tag {keys['image']} has moved from sha256:" in one for one in notes), notes
    rig.shown("service", "scale", "app=1", "--wait")
    assert rig.sh("app", "cat /v") == "2"
    rig.end("app")


def test_pull_once_keeps_the_digest_until_it_is_pulled(rig: Rig, tmp_path: Path) -> None:
    image = rig.registry.push("once:1", busybox(), {"/v": b"1"})
    keys = {"image": image, "exec": ["true"], **rig.on("root")}
    service = {"name": "once", "replicas": 0, **keys}
    job = {"name": "nightly", "kind": "job", "schedule": {"cron": "0 0 29 2 *"}, **keys}
    services, jobs, once = rig.api.services, rig.api.jobs, {"pull": "once"}

    def digests(path: str = "services/once") -> Any:
        return [*rig.server.get(f"/api/v1/{path}")["spec"]["image_digests"].values()]

    assert (services.apply(service).version, jobs.apply(job | once).version) == (1, 1)
    first = digests()
    rig.registry.push("once:1", busybox(), {"/v": b"2"})
    assert (services.apply(service | once).version, jobs.apply(job | once).version) == (1, 1)
    changed = service | once | {"env": {"A": "b"}}
    assert (services.apply(changed).version, digests()) == (2, first)
    (tmp_path / "app.yaml").write_text(json.dumps(changed))
    assert "once: updated" in rig.shown("apply", "-f", str(tmp_path), "--pull")
    jobs.apply(job | once, pull=True)
    assert digests("jobs/nightly") == digests() != first
    services.apply(changed | {"image": rig.image})
    assert digests()[0].partition("@")[2] != digests("jobs/nightly")[0].partition("@")[2]
    rig.end("once")
    rig.shown("job", "rm", "nightly", "--yes")


def test_run_with_an_image(rig: Rig) -> None:
    rig.on("root")
    words = ("run", "--image", rig.pinned(rig.image), "--memory", "300MiB")
    assert rig.shown(*words, "-i", "--", "tr", "a", "b", given=b"aa") == "bb"
    assert f" {300 << 10} " in rig.shown(*words, "df", "-k", "/dev/shm")
    code, _, err = rig.cli(*words)
    assert code != 0
    assert "the image has no entrypoint and no command" in err


def test_cp_says_that_a_container_has_just_ended(tmp_path: Path) -> None:
    command = [sys.executable, "-P", copy_program.__file__, tmp_path, "from", "file"]
    done = subprocess.run(command, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (1, b"its program is not running\n")


def test_a_private_image_requires_its_registry_login(rig: Rig) -> None:
    rig.api.secrets.put("good", f"\ufeff{LOGIN}\r\n")
    rig.api.secrets.put("bad", "ada:guess")
    with Registry(rig.registry.folder, free_port(), is_private=True).running() as private:
        keys = {"image": f"{private.host}/box:1", **rig.on("root")}
        assert rig.output("login", "echo in", image_secret="good", **keys) == "in"
        for secret, why in {None: "wants a login", "bad": "refuses the login"}.items():
            assert why in rig.put("jobs", "refused", image_secret=secret, **keys).text
            cached = keys | {"image": rig.pinned(keys["image"]), "image_secret": secret}
            assert why in str(rig.job(f"cached-{secret}".lower(), "true", **cached))
        rig.api.secrets.put("kept", json.dumps({"auths": {private.host: {}}, "credsStore": "pass"}))
        assert "credential helper" in rig.put("jobs", "refused", image_secret="kept", **keys).text
        assert "no secret none" in rig.put("jobs", "refused", image_secret="none", **keys).text
    assert subprocess.call(["grep", "-rqs", "-e", LOGIN, "-e", "YWRhOm9wZW4", rig.cluster.root])


@pytest.mark.parametrize(
    ("keys", "why"),
    [
        ({"image": "HOST/Box"}, "lower-case name"),
        ({"image": "http://HOST/box"}, "[REGISTRY/]NAME"),
        ({"image": "ada:word@HOST/box"}, "a login belongs in image_secret"),
        ({"image": "HOST/box:2"}, "the registry has no such image, tag or digest"),
        ({"image": "HOST/box:1", "python": "a:b"}, "Python can't run in an image"),
        ({"image": "HOST/box:1", "exec": ["a"], "args": ["b"]}, "exec replaces"),
        ({"image": "HOST/box:1", "image_digests": {ARCH: "HOST/other"}}, "not digests of"),
        ({"exec": ["a"], "image_secret": "good"}, "there is no image"),
    ],
)
def test_bad_input_changes_nothing(rig: Rig, keys: dict[str, object], why: str) -> None:
    keys = json.loads(json.dumps(keys).replace("HOST", rig.registry.host))
    answer = rig.put("services", "bad", **keys, **rig.on("root"))
    assert answer.status_code == 400
    assert why in answer.text
    assert rig.server.client.get("/api/v1/services/bad").status_code == 404


def test_an_image_for_another_architecture_is_refused_or_waits_with_a_reason(rig: Rig) -> None:
    image = rig.registry.push("foreign:1", busybox(), arches=["s390x"])
    refused = rig.put("services", "foreign", image=image, **rig.on("root"))
    assert refused.status_code == 400
    assert "foreign:1 is built for s390x, and the nodes are " in refused.text
    waiting = rig.put("services", "foreign", image=image, arch="s390x", **rig.on("root"))
    assert "arch: wants s390x" in waiting.text
    rig.declare("services", "foreign", "true", image=rig.pinned(image), **rig.on("root"))
    rig.wait_for("foreign", "is built for s390x")
    rig.end("foreign")


def test_a_registry_outage_causes_no_rollback_and_cached_images_still_run(rig: Rig) -> None:
    other = Registry(rig.registry.folder, free_port())
    keys = {"update": {"healthy_for": "0s"}, **rig.on("root")}
    rig.service("patient", **keys)
    tag = f"{other.host}/box:1"
    assert "connection refused" in rig.put("services", "patient", image=tag, **keys).text
    rig.declare("services", "patient", "exec sleep 600", image=rig.pinned(tag), **keys)
    rig.wait_for("patient", "node fault")
    with other.running():
        rig.wait_for("patient", "'phase': 'done'")
    assert rig.sh("patient", "echo $ZLAYER_VERSION") == "2\n"
    rig.end("patient")
    assert rig.output("cached", "echo runs", image=rig.pinned(tag), **rig.on("root")) == "runs"


def test_the_cache_has_a_bound_and_keeps_what_is_in_use_across_a_restart(rig: Rig) -> None:
    def keys(name: str, mebibytes: int) -> dict[str, object]:
        image = rig.registry.push(f"{name}:1", busybox(), {f"/{name}.bin": bytes(mebibytes << 20)})
        return {"image": rig.pinned(image), **rig.on("small")}

    def stored() -> set[str]:
        walked = os.walk(rig.folder("small") / "images")
        return {name for _, _, names in walked for name in names if name.endswith(".bin")}

    rig.start("small", "services.image_cache_size=20MiB")
    rig.service("used", **keys("used", 10))
    rig.start("small", "services.image_cache_size=20MiB")
    assert rig.output("brief", "echo runs", **keys("brief", 10)) == "runs"
    rig.declare("services", "huge", "true", **keys("huge", 21))
    rig.wait_for("huge", "larger than this node's services.image_cache_size of 20MiB")
    rig.end("huge")
    eventually(lambda: stored() == {"used.bin"}, within=PATIENCE, what=lambda: str(stored()))
    assert int(rig.sh("used", "wc -c </used.bin")) == 10 << 20
