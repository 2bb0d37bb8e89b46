"""`build` on real workers."""

from pathlib import Path

import pytest

from tests.cluster.support.operating import Operator
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native.errors import RolloutFailed


@pytest.fixture
def app(tmp_path: Path) -> Path:
    (tmp_path / "app").mkdir()
    (tmp_path / "app" / "source").write_text("one")
    return tmp_path / "app"


def test_a_build_runs_once_for_each_worker_and_content(operator: Operator, app: Path) -> None:
    builds = app.with_name("builds")
    operator.zlayerd("secret", "put", "registry", input="s3cr3t")
    script = f"echo $MODE $(printenv OTHER) >>{builds}; echo using $KEY; cp source out; mkfifo left"
    keys = {"artifact": str(app), "build": ["sh", "-c", script], "replicas": 4}
    keys |= {"env_from_secret": {"KEY": "registry"}, "update": {"healthy_for": "0s", "parallel": 4}}

    operator.deploy("site", **keys, env={"MODE": "a", "OTHER": "x"})
    assert "using ****" in operator.zlayerd("service", "logs", "site")
    operator.zlayerd("exec", "site", "--", "sh", "-c", "echo spoilt >out")
    operator.deploy("site", **keys, env={"MODE": "a", "OTHER": "y"})
    assert builds.read_text().split() == ["a", "a"]
    assert operator.zlayerd("exec", "site", "--", "cat", "out") == "one"
    operator.deploy("site", **keys, env={"MODE": "b"})
    (app / "source").write_text("two")
    operator.deploy("site", **keys, env={"MODE": "b"})
    assert builds.read_text().split() == ["a", "a", "b", "b", "b", "b"]
    assert operator.zlayerd("exec", "site", "--", "cat", "out") == "two"


def test_the_old_replica_keeps_running_when_a_build_fails(operator: Operator, app: Path) -> None:
    keys = {"artifact": str(app), "volumes": {"data": {}}, "exec": ["sleep", "600"]}
    (old,) = operator.deploy("single", **keys).replicas
    gate = app.with_name("gate")
    script = f"until [ -e {gate} ]; do sleep .1; done; echo no such module; exit 7"
    operator.apply({"name": "single", **keys, "build": ["sh", "-c", script]}, wait=False)
    eventually(
        lambda: "building" in operator.service("single", wait=False).replicas[0].detail,
        within=PATIENCE,
        what="the build beside the old replica",
    )
    gate.touch()
    with pytest.raises(RolloutFailed, match="the build exited with code 7"):
        operator.service("single")
    (kept,) = operator.service("single", wait=False).replicas
    assert (kept.fence, kept.state) == (old.fence, "healthy")
    assert "no such module" in operator.zlayerd("service", "logs", "single")
