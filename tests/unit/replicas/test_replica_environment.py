"""What a replica finds around it: variables, account, folder, GPUs, probes and time to stop."""

import os
import pwd
import stat
import subprocess
import sys

import pytest

from tests.unit.replicas.fake_session import replica
from tests.vanishing_files import vanishing
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.model.services import Service, normalized, to_spec
from zlayer_native.model.services.refusals import refusals
from zlayer_native.replicas.account import Ids, account_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.guarded.guard_spec import guard_spec
from zlayer_native.replicas.workdir import let_users_through, make_workdir
from zlayer_native.system.files import private_files as files

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")


def test_the_guard_gets_plain_fields_unchanged_and_no_key_is_dropped_in_silence(tmp_path):
    wanted = replica(7, exec=["a"], umask="0027")
    spec = guard_spec(wanted, tmp_path, 1000)
    assert (spec["umask"], spec["logs"]) == (0o027, wanted["spec"]["logs"])
    assert not spec.keys() & {"kind", "place", "update", "stop_signal"}
    wanted["spec"]["of_a_later_version"] = True
    with pytest.raises(Unsupported, match=r"upgrade the worker.*of_a_later_version"):
        guard_spec(wanted, tmp_path, 1000)


def test_variables_are_put_into_the_env_of_a_version_from_before_the_upgrade(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", "/bin")
    monkeypatch.setenv("ZLAYER_TOKEN", "secret")
    declared = {
        "PORT": "${PORT_HTTP}",
        "PATH": "/opt/bin:${PATH}",
        "ID": "${ZLAYER_SERVICE}-${ZLAYER_FENCE}",
        "KEPT": "$${PORT_HTTP} ${PATH} ${PORT_HTPP} $$ $${OTHER}",
        "ZLAYER_TOKEN": "${ZLAYER_TOKEN}",
    }
    wanted = replica(7, exec=["a", "${ZLAYER_FENCE}"], ports={"http": "auto"}, env=declared)
    del wanted["spec"]["strict"]
    spec = guard_spec(wanted, tmp_path, 1000)
    assert spec["argv"] == ["a", "7"]
    assert {name: spec["env"][name] for name in declared} == {
        "PORT": "21007",
        "PATH": "/opt/bin:/bin",
        "ID": "web-7",
        "KEPT": "${PORT_HTTP} ${PATH} ${PORT_HTPP} $$ $${OTHER}",
        "ZLAYER_TOKEN": "",
    }


def strict_spec(tmp_path, **keys):
    wanted = replica(7, **{"exec": ["a"], **keys})
    wanted["spec"]["strict"] = True
    return guard_spec(wanted, tmp_path, 1000)


@pytest.mark.parametrize(
    ("keys", "place"),
    [
        ({"env": {"PASSWORD": "${PASSWORD}"}}, "env.PASSWORD"),
        ({"env": {"ZLAYER_TOKEN": "${ZLAYER_TOKEN}"}}, "env.ZLAYER_TOKEN"),
        ({"env": {"ON_WORKER": "${ON_WORKER}"}, "sandbox": True}, "env.ON_WORKER"),
        ({"env": {"URL": "db://${DB_HOST}"}}, "env.URL"),
        ({"exec": ["a", "--zone=${TZ}"]}, "exec"),
        ({"health": {"exec": ["a", "${TZ}"]}}, "health.exec"),
    ],
)
def test_an_unset_variable_fails_the_start(tmp_path, monkeypatch, keys, place):
    monkeypatch.delenv("TZ", raising=False)
    monkeypatch.setenv("ZLAYER_TOKEN", "secret")
    monkeypatch.setenv("ON_WORKER", "secret")
    with pytest.raises(Unsupported, match=rf"^{place}: \$\{{\w+\}} is not set on this node"):
        strict_spec(tmp_path, **keys)


def test_a_variable_may_be_optional_empty_or_escaped(tmp_path, monkeypatch):
    monkeypatch.setenv("SET", "worker")
    monkeypatch.setenv("EMPTY", "")
    env = {"SET": "${SET:-}:a", "UNSET": "${UNSET:-}:a", "EMPTY": "${EMPTY}"}
    env["TEXT"] = "$${A} $${B:-c} $${TEXT}"
    script = "echo ${SET:-} ${OWN}"
    spec = strict_spec(tmp_path, env=env, exec=["sh", "-c", script, "${NONE:-}${SET:-}", "$${A}"])
    assert [spec["env"][name] for name in env] == ["worker:a", ":a", "", "${A} ${B:-c} ${TEXT}"]
    assert spec["argv"][2:] == [script, "worker:a", "${A}"]


@pytest.mark.parametrize(
    ("text", "is_strict"), [("${A}", False), ("$${A}", False), ("${A:-}", True), ("$${B}", True)]
)
def test_only_syntax_that_older_workers_lack_requires_newer_ones(text, is_strict):
    assert (
        to_spec(Service(name="web", exec=["a"], env={"A": text})).get("strict", False) == is_strict
    )


@pytest.mark.parametrize(
    ("keys", "refused"),
    [
        ({"env": {"A": "${PORT_HTTP} $${PORT_HTTP} ${A} ${A:-} ${B:-} $${B} $${B:-c}"}}, []),
        ({"env": {"A": "${HOME}/x"}}, ["env.A: ${HOME}"]),
        ({"env": {"A": "a", "B": "${A:-}"}}, ["env.B: ${A:-}"]),
        ({"env": {"A": "${B:-hunter2}"}}, ["env.A: ${B:-…}"]),
        ({"env": {"A": "${DB_HOSTNAME}"}, "needs": ["db"]}, ["env.A: ${DB_HOSTNAME}"]),
        ({"exec": ["a", "${HOME}", "${PORT_HTPP}"]}, ["exec: ${PORT_HTPP}"]),
        ({"exec": ["a", "${ZLAYER_SLOT:?}"]}, ["exec: ${ZLAYER_SLOT:?…}"]),
        ({"exec": ["a", "$PORT_HTTP"]}, ["exec: $PORT_HTTP"]),
        ({"exec": ["gunicorn", "-c", "conf.py", "${APP}"]}, ["exec: ${APP}"]),
        ({"exec": ["sh", "-c", "x=1; a ${x} ${y:-1} $PORT_HTTP"]}, []),
        ({"exec": ["sh", "-c", "a ${PORT_HTPP}"]}, ["exec: ${PORT_HTPP}"]),
        ({"exec": ["sh", "-c", 'eval "$0"', "a $PORT_HTTP ${x:-1}"]}, []),
        ({"exec": ["sh", "-c", 'a "$0"', "$PORT_HTTP"]}, ["exec: $PORT_HTTP"]),
        ({"exec": ["sh", "start.sh", "--port $PORT_HTTP"]}, ["exec: $PORT_HTTP"]),
        ({"exec": ["ssh", "db", "ls ${PGDATA:-/srv} ${OLDPWD}"]}, []),
        ({"exec": ["ssh", "-R", "80:localhost:$PORT_HTTP", "db"]}, ["exec: $PORT_HTTP"]),
        ({"exec": ["npx", "concurrently", "vite --port $PORT_HTTP"]}, []),
        ({"exec": ["wrapper", "migrate && serve $PORT_HTTP"]}, []),
        ({"exec": ["a", "text/html; charset=${CHARSET}"]}, ["exec: ${CHARSET}"]),
        ({"exec": ["java", "${JAVA_HOME}"], "image": "java:25"}, []),
        ({"build": ["a", "${PORT_HTTP}"], "files": {"a": {"text": ""}}}, ["build: ${PORT_HTTP}"]),
    ],
)
def test_a_reference_that_would_stay_as_written_is_refused(keys, refused):
    service = Service(**{"name": "web", "exec": ["a"], "ports": {"http": "auto"}, **keys})
    assert [f"{key}: {reason.split()[0]}" for key, reason in refusals(service)] == refused
    assert "hunter2" not in str(refusals(service))


def test_a_replica_sees_only_its_own_gpus(tmp_path, monkeypatch):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "2,3")

    def visible(ids, gpus, **keys):
        wanted = replica(1, exec=["a"], **keys)
        wanted["devices"] = [{"kind": "gpu", "id": one, "thousandths": 1000} for one in ids]
        return guard_spec(wanted, tmp_path, 1000, gpus)["env"]["CUDA_VISIBLE_DEVICES"]

    gpus = {"GPU-a": 2, "GPU-b": 3}
    assert visible(["GPU-b"], gpus) == "GPU-b"
    assert visible([], gpus) == ""
    assert visible([], {}) == "2,3", "a worker that counts none passes on what it was given"
    indices = {"CUDA_VISIBLE_DEVICES": "${ZLAYER_DEVICES_GPU_INDICES}"}
    assert visible(["GPU-b"], gpus, env=indices) == "3"


def test_a_function_has_the_workers_modules_and_no_arguments(tmp_path, monkeypatch):
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib" / "shop.py").write_text(
        "import argparse, os\n"
        "def main():\n"
        "    argparse.ArgumentParser().parse_args()\n"
        "    print('loaded')\n"
        "    os._exit(0)\n"
    )
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", "lib", prepend=os.pathsep)
    spec = guard_spec(replica(1, python="shop:main"), tmp_path, 1000)
    said = subprocess.check_output(spec["argv"], env=spec["env"], cwd=spec["workdir"])
    assert said == b"loaded\n"


def test_a_user_has_its_account_and_the_groups_of_a_directory(monkeypatch):
    entry = pwd.struct_passwd(("app", "x", 4711, 4712, "", "/home/app", "/bin/bash"))
    monkeypatch.setattr(pwd, "getpwnam", lambda _: entry)
    monkeypatch.setattr(os, "getgrouplist", lambda _, gid: [gid, 9])
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    account = account_of("app")
    assert account.ids == Ids(4711, 4712, [4712, 9])
    assert account.variables == {
        "HOME": "/home/app",
        "USER": "app",
        "LOGNAME": "app",
        "SHELL": "/bin/bash",
    }
    monkeypatch.setattr(os, "geteuid", lambda: 4711)
    assert account_of("app").ids is None, "it may not set groups, and need not"


@needs_root
def test_another_user_gets_its_folder_and_a_way_to_it(tmp_path):
    data = tmp_path / "data"
    files.make_private_dir(data)
    folder = data / "services"
    (make_workdir(folder, "web.0", None) / "kept").touch()
    own = make_workdir(folder, "web.0", Ids(4711, 4711, []))
    assert (own / "kept").stat().st_uid == 4711

    def modes():
        return [stat.S_IMODE(one.stat().st_mode) for one in (data, folder, own.parent, own)]

    (data / "notes.txt").touch(mode=0o644)
    (data / "notes.txt").chmod(0o644)
    let_users_through(folder, data)
    assert modes()[0] == 0o700, "it would expose a file"
    (data / "notes.txt").unlink()
    let_users_through(folder, data)
    files.make_private_dir(data)  # As the next start of a server does.
    assert modes() == [0o711, 0o711, 0o711, 0o700]


def test_the_way_is_opened_although_a_temporary_file_vanishes(tmp_path):
    data = tmp_path / "data"
    files.make_private_dir(data)
    make_workdir(data / "services", "web.0", None)
    files.write_private(data / ".api-tokens.json.69b3c35f69b3c35f", b"")
    with vanishing(data / ".api-tokens.json.69b3c35f69b3c35f"):
        let_users_through(data / "services", data, always=True)
    assert stat.S_IMODE(data.stat().st_mode) == 0o711


@pytest.mark.parametrize(
    ("singleton", "after", "lost", "stop_at", "kill_at"),
    [
        (True, 10, 120, 10, 70),
        (True, 10, 30, 10, 30),
        (True, 10, 5, 5, 10),
        (True, 0, 0, 0, 0),
        (False, 10, 30, 10, 30),
        (False, 10, 5, 10, 70),
    ],
)
def test_a_lost_lease_leaves_the_time_to_stop_that_is_safe(
    tmp_path, singleton, after, lost, stop_at, kill_at
):
    disconnect = {"stop_on_worker_after": after, "lost_after": lost}
    wanted = replica(1, exec=["a"], singleton=singleton, disconnect=disconnect)
    spec = guard_spec(wanted, tmp_path, 1000)
    assert spec["fence_after_ms"] == stop_at * 1000
    assert spec["fence_after_ms"] + spec["fence_grace_ms"] == kill_at * 1000
    old = guard_spec(wanted, tmp_path, 1000, version=1)
    assert (old["fence_after_ms"], "fence_grace_ms" in old) == (after * 1000, False)


@pytest.mark.parametrize(
    "health", [{"https": "/up"}, {"http": "/up", "address": "::1"}, {"tcp": True, "address": "::1"}]
)
def test_new_probes_are_shown_as_declared_and_kept_from_an_old_guard(tmp_path, health):
    keys = {"exec": [sys.executable], "ports": {"http": "auto"}, "health": health}
    assert health.items() <= normalized(Service(name="web", **keys))["health"].items()
    with pytest.raises(ZLayerError, match="node fault: the worker's guard process is too old"):
        guard_spec(replica(1, **keys), tmp_path, 1000, version=1)


@pytest.mark.parametrize("address", ["db.example", "0.0.0.0", "fe80::1%eth0"])
def test_a_probe_needs_one_ip_address(address):
    with pytest.raises(ConfigError, match="an IP address such as"):
        Service(name="a", exec=["a"], ports={"a": "auto"}, health={"tcp": True, "address": address})


def test_errors_call_programs_by_their_names_without_variables(tmp_path):
    health = {"exec": ["check-${KEY}"]}
    wanted = replica(7, exec=["run --key=${KEY}"], env={"KEY": "s3cret"}, health=health)
    assert guard_spec(wanted, tmp_path, 1000)["written"] == {
        "run --key=s3cret": "run (its arguments are left out)",
        "check-s3cret": "check-${KEY}",
    }
