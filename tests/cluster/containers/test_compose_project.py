"""A Compose project with its own source runs on two nodes, built by real Podman."""

import json
import shutil
from pathlib import Path

import pytest

from tests.cluster.containers.registry import busybox
from tests.cluster.containers.rig import MARKS, Rig
from tests.requirements import require
from zlayer_native import ConfigError

pytestmark = MARKS

_FILES = {
    "compose.yaml": """
name: shop
services:
  web:
    build: {context: ., args: {GREETING: "good day; $$HOME"}}
    entrypoint: [/entrypoint.sh]
    volumes: ["./entrypoint.sh:/entrypoint.sh", "./conf:/conf:ro", "./code:/code"]
    deploy: {replicas: 2, update_config: {monitor: 1s}}
    stop_grace_period: 1s
  migrate:
    build: {context: ., args: {GREETING: "good day; $$HOME"}}
    command: [sh, -c, "cat source.txt /conf/site.conf"]
    volumes: ["./conf:/conf:ro"]
""",
    "Dockerfile": """
FROM scratch
COPY system /
ARG GREETING
ENV GREETING=$GREETING
WORKDIR /srv
COPY source.txt .
""",
    "source.txt": "one\n",
    "entrypoint.sh": "#!/bin/sh\nexec sleep 600\n",
    "conf/site.conf": "first\n",
    "conf/login.sh": "#!/bin/sh\necho DB_PASSWORD=open-sesame\n",
    "code/main": "main\n",
}


@pytest.fixture
def project(rig: Rig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    require(by="test-programs-setup", **{"docker-compose": "docker-compose"})
    folder = tmp_path / "shop"
    for name, text in _FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
        (folder / name).chmod(0o755 if name.endswith(".sh") else 0o644)
    for name, source in busybox().items():
        (file := folder / "system" / name[1:]).parent.mkdir(parents=True, exist_ok=True)
        if isinstance(source, Path):
            shutil.copy(source, file)
        elif isinstance(source, str):
            file.symlink_to(source)
    # The test's Podman has a store of its own, so that it leaves no image on the machine. The path
    # of `--runroot` must be short.
    options = f"--root {tmp_path}/store --runroot {rig.cluster.root}/run --storage-driver vfs"
    (podman := tmp_path / "podman").write_text(
        f'#!/bin/sh\nexec podman {options} --events-backend none --cgroup-manager cgroupfs "$@"\n'
    )
    podman.chmod(0o755)
    monkeypatch.setenv("ZLAYERD_BUILDER", str(podman))
    return folder


def test_a_project_is_built_shipped_and_updated(rig: Rig, project: Path) -> None:
    def apply(*options: str) -> set[tuple[str, int]]:
        rig.shown("apply", "app.yaml", "--wait", *options, cwd=project)
        return {(each.node, each.fence) for each in rig.api.services.get("web").replicas}

    def on_both(script: str) -> str:
        (output,) = {rig.sh(f"web.{slot}", script) for slot in (0, 1)}
        return output

    rig.start("a")
    rig.start("b")
    options = ["--registry", rig.registry.host, "--ship", "./code", "--job", "migrate"]
    options.append("--host-network")
    rig.shown(
        "import",
        "compose.yaml",
        *options,
        "--out",
        "app.yaml",
        "--secrets",
        "../values",
        cwd=project,
    )
    rig.shown("secret", "put", "--from-folder", "../values", cwd=project)
    first = apply("--build")
    assert {node for node, _ in first} == {"a", "b"}
    assert on_both('echo "$GREETING"; cat source.txt /conf/site.conf; /conf/login.sh') == (
        "good day; $HOME\none\nfirst\nDB_PASSWORD=open-sesame\n"
    )
    assert (
        on_both("touch /code/new; touch /conf/new 2>/dev/null || echo read-only") == "read-only\n"
    )
    # NET_RAW is bit 13, and a container in the host's network must not have it.
    assert not int(on_both("grep CapBnd /proc/self/status").split()[1], 16) & 1 << 13
    logs = [line.text for line in rig.api.jobs.logs("migrate") if line.stream != "guard"]
    assert logs == ["one", "first"]
    assert apply("--build") == apply() == first

    (project / "source.txt").write_text("two\n")
    (project / "conf/added.conf").write_text("second\n")
    second = apply("--build")
    assert on_both("cat source.txt /conf/added.conf") == "two\nsecond\n"

    (project / "source.txt").unlink()
    code, _, errors = rig.cli("apply", "app.yaml", "--build", cwd=project)
    assert code != 0
    assert "source.txt" in errors.partition("nothing was deployed")[2]
    assert apply() == second
    assert "image_build" in rig.put("services", "other", image="app", image_build=".").text
    rig.end("web")


def test_apply_refuses_shipped_files_that_hide_a_path_of_the_host(rig: Rig, tmp_path: Path) -> None:
    keys = {"name": "files", "sandbox": True, "exec": ["true"], "replicas": 0}
    rig.api.services.apply(keys | {"volumes": {"data": {"host": "/srv/data", "at": "/mnt/data"}}})
    (file := tmp_path / "app.yaml").write_text(json.dumps(keys | {"mounts": {"/mnt/data": "."}}))
    with pytest.raises(ConfigError, match="would take the place of the node's /srv/data"):
        rig.api.apply(file, dry_run=True)
