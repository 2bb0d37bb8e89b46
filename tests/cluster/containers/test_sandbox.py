"""What a sandbox hides, a project's rule, and nodes that can't run containers."""

import os
import shutil
from pathlib import Path

import pytest

from tests.cluster.containers.registry import LOGIN, Registry
from tests.cluster.containers.rig import AS_USER, MARKS, Rig
from tests.cluster.inside.caller import write_tree
from tests.packages import wheel
from tests.ports import free_port

pytestmark = MARKS


@pytest.mark.parametrize("worker", ["root", "user"])
def test_a_sandbox_sees_the_system_but_not_other_replicas(rig: Rig, worker: str) -> None:
    keys, folder = rig.on(worker), rig.folder(worker)
    rig.service(f"neighbour-{worker}", **keys)
    script = f"""
    ls {folder} {folder}/work | grep -v : | xargs; cat /proc/[0-9]*/comm | xargs -n1 | grep zlayer
    ls {folder}/work/tasks | wc -l
    for path in / /etc /usr /sys/fs/cgroup /proc/sys/kernel/hostname /tmp .; do
        test -w $path && echo writes $path
    done
    test -s /etc/shadow && echo shadow; test -e /proc/1/root && echo init
    grep -E 'NoNewPrivs|Seccomp:' /proc/self/status | xargs
    """
    assert rig.output(f"look-{worker}", script, sandbox=True, **keys).splitlines() == [
        f"work look-{worker}.0 tasks",
        "zlayer-init",
        "1",
        "writes /tmp",
        "writes .",
        "NoNewPrivs: 1 Seccomp: 2",
    ]


def test_the_daemons_files_are_hidden_in_a_volume_too(rig: Rig) -> None:
    root = rig.cluster.root
    write_tree(root, {"own.yaml": "log: {level: info}", "pip.conf": "[global]", "open": "open"})
    prefix = ["env", f"ZLAYER_CONFIG={root}/own.yaml", f"PIP_CONFIG_FILE={root}/pip.conf", "KEY=1"]
    rig.start("wide", prefix=prefix)
    script = f'cd /all; cat own.yaml pip.conf {rig.token.name} open; ls wide; echo "$KEY"'
    script += "; test -w . && echo writes"
    keys = {"volumes": {"all": {"host": str(root), "at": "/all", "read_only": True}}}
    keys |= {"sandbox": True, "env": {"KEY": "${KEY:-}"}, **rig.on("wide")}
    assert rig.output("wide", script, **keys) == "open"


def test_python_and_requirements_work_in_a_sandbox(rig: Rig) -> None:
    wheel(rig.cluster.root / "wheels", "greeter", "1.0")
    rig.start("uv", prefix=["env", f"UV_FIND_LINKS={rig.cluster.root}/wheels", "UV_OFFLINE=1"])
    keys = {"sandbox": True, **rig.on("uv")}
    assert rig.output("function", python="__hello__:main", **keys) == "Hello world!"
    script = "python -c 'import greeter; print(greeter.__name__)'"
    assert rig.output("packages", script, requirements=["greeter"], **keys).endswith("\ngreeter")


def test_a_project_can_require_a_container_and_keeps_its_account(rig: Rig) -> None:
    node = ("--node", str(rig.on("root")["place"]["node"]))
    rig.shown("project", "create", "lab", "--sandbox", "--user", "nobody")
    run = ("run", "--project", "lab", *node)
    assert "sandbox: true" in rig.cli(*run, "true")[2]
    assert rig.shown(*run, "--sandbox", "id", "-un") == "nobody\n"
    with Registry(rig.registry.folder, free_port(), is_private=True).running() as private:
        image = ("--image", f"{private.host}/box:1", "--image-secret", "login")
        rig.api.secrets.put("login", LOGIN)
        assert "no secret login" in rig.cli(*run, *image, "true")[2]
        rig.shown("secret", "put", "--project", "lab", "login", given=LOGIN.encode())
        assert rig.shown(*run, *image, "--workdir", "/bin", "id", "-u") == "65534\n"


def test_a_node_that_cannot_run_containers_reports_what_it_lacks(rig: Rig, tmp_path: Path) -> None:
    (tmp_path / "crun").symlink_to(shutil.which("crun"))
    rig.start("bare", prefix=["env", f"PATH={os.devnull}"])
    rig.start("half", prefix=["env", f"PATH={tmp_path}"])
    # The limit is that of the test's own user namespace, and the worker's takes it up.
    limit = 'echo 1 >/proc/sys/user/max_user_namespaces && exec "$@"'
    rig.start("barred", prefix=["unshare", "--map-root-user", "sh", "-c", limit, "-", *AS_USER])
    rig.declare(
        "services",
        "all",
        "exec sleep 600",
        image=rig.pinned(rig.image),
        replicas=9,
        place={"max_per_node": 1},
    )
    why = " ".join(rig.shown("service", "ps", "all", "--why").split())
    remedies = {"bare": "install crun", "half": "podman", "barred": "user namespaces"}
    for name, remedy in remedies.items():
        assert remedy in why
        assert remedy in rig.cluster.started_workers[name].log.read_text()
    assert "Podman and crun" in rig.put("jobs", "tag", image=rig.image, **rig.on("half")).text
    assert rig.output("half", exec=["/bin/echo", "runs"], sandbox=True, **rig.on("half")) == "runs"
    assert rig.output("bare", exec=["/bin/echo", "runs"], **rig.on("bare")) == "runs"
