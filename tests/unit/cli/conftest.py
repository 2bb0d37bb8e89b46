import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import Zlayerd
from zlayer_native.identity.authority import Authority


@pytest.fixture(autouse=True)
def _clean(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Neither this shell's settings nor this machine's own server are seen."""
    for name in os.environ:
        if name.startswith("ZLAYER") or name.lower().endswith("_proxy") or name == "NO_COLOR":
            monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    empty = tmp_path / "no-server-here"
    monkeypatch.setattr("zlayer_native.client.http.target.default_data_dir", lambda: empty)


@pytest.fixture(scope="session")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority.create(tmp_path_factory.mktemp("authority") / "cluster")


@pytest.fixture(scope="session")
def server(authority: Authority) -> Iterator[FakeCluster]:
    running = FakeCluster(authority.token_signer)
    yield running
    running.stop()


@pytest.fixture
def cluster(server: FakeCluster) -> FakeCluster:
    """A fake cluster behind the real API; it runs, and nothing is in its state."""
    server.state.__init__()  # type: ignore[misc]
    server.start()
    server.app.is_comparing = True  # An earlier test may have switched it off.
    return server


@pytest.fixture
def alone(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Zlayerd:
    """`zlayerd` with no settings."""
    return Zlayerd(monkeypatch, capsys)


@pytest.fixture
def zlayerd(alone: Zlayerd, cluster: FakeCluster, settings: dict[str, str]) -> Zlayerd:
    """`zlayerd` whose environment names the fake cluster and an admin secret."""
    for name, value in settings.items():
        alone.monkeypatch.setenv(name, value)
    alone.secrets = list(cluster.secrets.values())
    return alone


@pytest.fixture
def settings(cluster: FakeCluster, tmp_path: Path) -> dict[str, str]:
    """Variables that a person sets for the fake cluster."""
    path = tmp_path / "admin.token"
    path.write_text(cluster.secret + "\n")
    return {"ZLAYER_ADDR": cluster.url, "ZLAYER_TOKEN_FILE": str(path)}
