"""The newest release's client works with today's servers."""

import subprocess
from pathlib import Path

import pytest

from tests.builds import last_release, release
from tests.cluster.support.callers import options
from tests.cluster.support.servers import servers
from tests.patience import PATIENCE

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(3600)]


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
        subprocess.run(
            [*release(last_release()).python, "-c", program], check=True, timeout=PATIENCE
        )
