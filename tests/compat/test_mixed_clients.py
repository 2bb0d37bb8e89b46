"""Values, long calls and closing, between release 0.5.0 and today's build."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.builds import release
from tests.cluster.support.callers import (
    caller,
    in_background,
    next_values,
    opened_watches,
    options,
    until_waiting,
)
from tests.cluster.support.servers import Servers, servers
from tests.patience import PATIENCE

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]

#: Release 0.5.0, the last whose servers count watches as calls.
RELEASE = "f03197cd"


@pytest.mark.parametrize("role", ["client", "worker"])
async def test_a_released_server_refuses_watches_before_they_starve_writes(tmp_path: Path, role):
    with contextlib.closing(Servers(tmp_path, 1)) as running:
        running.form(release(RELEASE).zlayerd, level=8)
        async with caller(running, "client") as other, other.lock("busy"):
            async with caller(running, role) as access:
                watches = await opened_watches(access, "many", 120)
                with pytest.raises(zl.LimitReached, match=r"upgraded to 0\.6\.0 \(120\)"):
                    await anext(access.values.watch("many/"))
                await access.lock("held", ttl=3600).acquire()
                waiters = (access.lock("busy", ttl=3600).acquire() for _ in range(1_000))
                async with in_background(waiters):
                    await until_waiting(access, "busy", 1_000)
                    await access.values.put_many({f"many/{n}/": "second" for n in range(120)})
                    assert await next_values(watches) == [b"second"] * 120
            assert await other.lock_holder("held") is None
            assert (await other.lock_holder("busy")).waiters == 0


async def test_a_released_server_lists_values_and_refuses_the_new_calls(tmp_path: Path):
    keys = [f"a/{number:03}" for number in range(600)]
    with contextlib.closing(Servers(tmp_path, 1)) as running:
        running.form(release(RELEASE).zlayerd, level=8)
        server = running.leader()
        async with (
            caller(running, "client") as client,
            zl.connect(server.url, token_file=server.admin_token) as connection,
            client.lock("a") as lock,
        ):
            await client.values.put_many(dict.fromkeys(keys, "old"))
            with pytest.raises(zl.NotSupported, match=r"upgrade the servers to 0\.6\.0"):
                await client.values.put(keys[0], "new", if_held=lock)
            for values in (client.values, connection.values):
                for call in (values.snapshot, values.delete_prefix):
                    with pytest.raises(zl.NotSupported, match=r"upgrade the servers to 0\.6\.0"):
                        await call("a/")
                listed = {item.key: item.value async for item in values.items("a/")}
                async with values.mirror("a/") as mirror:
                    assert listed == mirror == dict.fromkeys(keys, b"old")


def test_a_released_client_locks_writes_and_watches(tmp_path: Path):
    with servers(tmp_path, 1) as running:
        arguments = options(running, "client")
        arguments["token_file"] = str(arguments["token_file"])
        program = f"""
from zlayer_native import blocking
with blocking.Client(**{arguments!r}) as client, client.lock("a"):
    watches = [client.values.watch("a") for _ in range(127)]
    for value in (b"1", b"2"):
        client.values.put("a", value)
        assert all(next(watch).value == value for watch in watches)
    client.values.put_many({{f"b/{{number}}": "" for number in range(600)}})
    client.values.transact({{"b/0": None}}, if_revisions={{"c": 0}})
    assert len(list(client.values.items("b/"))) == 599
"""
        subprocess.run([*release(RELEASE).python, "-c", program], check=True, timeout=PATIENCE)
