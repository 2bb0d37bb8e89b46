"""`apply --build`, with a script in the place of Docker."""

import json
import sys
from pathlib import Path
from typing import Any

import pytest

from zlayer_native import ConfigError, ZLayerError
from zlayer_native.client.apply.building import build_images
from zlayer_native.client.apply.parts import Part, read_application_parts
from zlayer_native.model.applications.sources import Sources

DIGEST = f"sha256:{'ab' * 32}"
IMAGE_ID = f"sha256:{'cd' * 32}"
_DOCKER = f"""#!{sys.executable} -S
import json, os, sys
if "--help" in sys.argv:
    print(os.environ.get("OPTIONS", "--load"), *range(50), sep="\\n")
    sys.exit()
if sys.argv[2].startswith(("--iidfile=", "--digestfile=")):
    file = open(sys.argv.pop(2).partition("=")[2], "w")
    print("{IMAGE_ID}" if sys.argv[1] == "build" else "{DIGEST}", file=file, flush=True)
if "RepoDigests" in str(sys.argv):
    print(os.environ.get("PUSHED", "[r.example/app@{DIGEST}]"))
    sys.exit()
print(json.dumps(sys.argv[1:]), file=open(sys.argv[0] + ".calls", "a"))
if os.environ.get("FAILS_AT") in sys.argv:
    sys.exit("".join(f"line {{number}}\\n" for number in range(100)) + "denied")
outputs = {{"image": "arch=arm64", "push": "latest: digest: {DIGEST} size: 528"}}
print(outputs.get(sys.argv[1], "#1 DONE"))
"""


class Machine:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.shown: list[str] = []

    def build(self, *documents: dict[str, Any], dry_run: bool = False) -> list[Part]:
        file = self.folder / "app.yaml"
        file.write_text("\n---\n".join(map(json.dumps, documents)))
        parts = read_application_parts(Sources([str(file)], {}, []), "")
        build_images(parts, self.shown.append, dry_run=dry_run)
        return parts

    @property
    def calls(self) -> list[list[str]]:
        file = self.folder / "docker.calls"
        return [*map(json.loads, file.read_text().splitlines())] if file.exists() else []


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    (tmp_path / "Dockerfile").touch()
    (tmp_path / "docker").write_text(_DOCKER)
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    return Machine(tmp_path)


def built(name: str, image: str = "r.example/app", **build: Any) -> dict[str, Any]:
    return {"name": name, "image": image, "image_build": build or "."}


def test_one_build_serves_all_its_users_and_its_values_stay_single_arguments(machine: Machine):
    build = {"target": "-x y", "args": {"TEXT": "a b; $(c) 'd'\n--push"}, "args_from_env": ["PATH"]}
    on_arm = {"arch": "arm64"}
    parts = machine.build(
        built("web", **build) | on_arm,
        built("api", **build) | on_arm,
        {"name": "cron", "image": "r.example/app:latest"},
    )
    image = "r.example/app:latest"
    assert machine.calls == [
        [
            *("build", f"--tag={image}", "--build-arg=PATH"),
            "--build-arg=TEXT=a b; $(c) 'd'\n--push",
            *(f"--file={machine.folder}/Dockerfile", "--target=-x y", "--platform=linux/arm64"),
            *("--load", str(machine.folder)),
        ],
        ["image", "inspect", "--format=arch={{.Architecture}}", IMAGE_ID],
        ["tag", IMAGE_ID, image],
        ["push", image],
    ]
    for part in parts:
        assert part.workload.image_digests == {"aarch64": f"{part.workload.image}@{DIGEST}"}
    assert "#1 DONE" in machine.shown


def test_the_legacy_builder_gets_no_load(machine: Machine, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("OPTIONS", "--tag")
    machine.build(built("web"))
    assert "--load" not in machine.calls[0]


def test_the_image_of_an_overlapping_build_is_not_deployed(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setenv("PUSHED", "[]")
    with pytest.raises(ZLayerError, match="another build took the name"):
        machine.build(built("web"))


def test_podman_pushes_by_id(machine: Machine):
    podman = (machine.folder / "docker").rename(machine.folder / "podman")
    (web,) = machine.build(built("web"))
    pushed = json.loads(podman.with_suffix(".calls").read_text().splitlines()[-1])
    assert pushed == ["push", IMAGE_ID, "docker://r.example/app:latest"]
    assert web.workload.image_digests == {"aarch64": f"r.example/app@{DIGEST}"}


@pytest.mark.parametrize(("fails_at", "pushes"), [("--target=second", 0), ("push", 1)])
def test_a_failure_has_the_last_output(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, fails_at: str, pushes: int
):
    monkeypatch.setenv("FAILS_AT", fails_at)
    with pytest.raises(ZLayerError, match=r"nothing was deployed[\s\S]*line 99\s+denied") as raised:
        machine.build(built("web"), built("api", "r.example/api", target="second"))
    assert "line 50" not in str(raised.value)
    assert [call[0] for call in machine.calls].count("push") == pushes


@pytest.mark.parametrize(
    ("second", "message"),
    [
        (built("api", "r.example/api", context="gone"), "there is no folder"),
        (built("api", "r.example/api", dockerfile="gone"), "there is no file"),
        (built("api", "r.example/api", args_from_env=["NOT_SET"]), "NOT_SET is not set"),
        (built("api") | {"env": {"API_TOKEN": "a1"}}, "looks like a password"),
        (built("api", target="other"), "web pushes a different build"),
        (built("api", f"r.example/api@{DIGEST}"), "can't be pushed to a digest"),
    ],
)
def test_a_mistake_is_found_before_the_first_build(machine: Machine, second: Any, message: str):
    with pytest.raises(ConfigError, match=f"app.yaml:3.*{message}"):
        machine.build(built("web"), second)
    assert machine.calls == []


def test_a_dry_run_builds_nothing_but_misses_the_builder(machine: Machine):
    machine.build(built("web"), dry_run=True)
    assert machine.calls == []
    (machine.folder / "docker").unlink()
    with pytest.raises(ConfigError, match="neither podman nor docker is installed"):
        machine.build(built("web"), dry_run=True)
