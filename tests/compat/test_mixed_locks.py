"""Writes under nested locks at feature level 9, on a server of 0.6.0 and on today's."""

import contextlib
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.builds import release
from tests.cluster.support.callers import options
from tests.cluster.support.servers import Servers
from zlayer_native import blocking

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]

#: Release 0.6.0, whose servers check one lock for each write.
RELEASE = "9d12b9e5"


def _check_nested_writes(running: Servers) -> None:
    with blocking.Client(**options(running, "client")) as client:
        with contextlib.suppress(zl.LockLost), client.lock("outer"), client.lock("inner") as inner:
            client.values.delete_prefix("a")
            client.values.put("a", "kept", if_revision=0)
            running.leader().client.delete("/api/v1/locks/inner", params={"fence": inner.fence})
            with pytest.raises(zl.LockNotHeld):
                client.values.put("a", "late")
        assert client.values.get("a").value == b"kept"


def test_level_9_takes_writes_under_nested_locks_and_checks_the_innermost(tmp_path: Path):
    with contextlib.closing(Servers(tmp_path, 1)) as running:
        server = running.form(release(RELEASE).zlayerd, level=9)
        assert server.cli("raft", "feature-level", "hold").returncode == 0
        _check_nested_writes(running)
        server.kill()
        running.restart(server)
        _check_nested_writes(running)
        assert server.client.get("/api/v1/raft/feature-level").json()["level"] == 9
