"""Expiry, counters and the larger store, on a server of 0.6.0 and while feature level 9 is held."""

import contextlib
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.builds import release
from tests.cluster.support.callers import options
from tests.cluster.support.servers import Servers
from zlayer_native import blocking

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]

#: Release 0.6.0, the last without expiry.
RELEASE = "9d12b9e5"


def test_no_ttl_or_limit_is_ignored_and_the_old_release_opens_level_9(tmp_path: Path):
    with contextlib.closing(Servers(tmp_path, 1)) as running:
        server = running.form(release(RELEASE).zlayerd, level=9)
        assert server.cli("raft", "feature-level", "hold").returncode == 0
        with (
            blocking.Client(**options(running, "client")) as client,
            blocking.connect(server.url, token_file=server.admin_token) as connection,
        ):
            many = {f"many/{number:03}": b"1" for number in range(200)}
            assert connection.values.put_many(many).keys() == many.keys()
            assert client.values.delete_prefix("many/") == len(many)
            client.values.put("old", "1")
            for values in (client.values, connection.values):
                for call in (
                    lambda kv: kv.put("a", "1", ttl=60),
                    lambda kv: kv.transact({"a": "1", "b": "2"}, ttl=60),
                    lambda kv: kv.increment("a"),
                    lambda kv: kv.expire("old", 60),
                    lambda kv: kv.get_many(["old"]),
                    lambda kv: kv.count(),
                    lambda kv: [*kv.items(limit=1)],
                ):
                    with pytest.raises(zl.NotSupported, match=r"upgrade the servers to 0\.7\.0"):
                        call(values)
            server.kill()
            running.restart(server)
            assert client.values.count() == 1
            for key, value, ttl in (("a", "1", 60), ("é", "1", None), ("a", "1" * 70_000, None)):
                with pytest.raises(zl.FeatureLevelTooLow, match="level 10"):
                    client.values.put(key, value, ttl=ttl)
            server.kill()
            running.start(server, release(RELEASE).zlayerd)
            running.leader()
            assert [entry.key for entry in client.values.items()] == ["old"]
