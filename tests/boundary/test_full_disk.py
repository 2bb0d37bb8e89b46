"""A `Cluster` that has stopped on a full disk opens again in the same process."""

from pathlib import Path

import pytest

from tests.boundary.scripts import run_script

PROGRAM = """
    import sys
    import pytest
    import zlayer_native as zl
    from tests.boundary.raft_log_files import disk_limit
    from zlayer_native import blocking

    peer = {"id": 1, "raft_addr": "127.0.0.1:3671", "api_addr": "127.0.0.1:3669"}
    raft = {"node_id": 1, "peers": [peer], "raft_bind": "127.0.0.1:0"}
    mode = {"mode": sys.argv[2], **(raft if sys.argv[2] == "raft" else {})}
    config = {"data_dir": sys.argv[1], "cluster": mode, "services": {"enabled": False}}
    acknowledged = []
    with blocking.Cluster.open(config) as cluster:
        with disk_limit(256 * 1024), pytest.raises(zl.CoreStopped, match="File too large"):
            for key in map(str, range(100)):
                cluster.values.put(key, bytes(60_000))
                acknowledged.append(key)
        with pytest.raises(zl.CoreStopped):
            cluster.values.put("stopped", "")
    with blocking.Cluster.open(config) as cluster:
        cluster.values.put("reopened", "")
        assert acknowledged and all(cluster.values.get(key) for key in acknowledged)
"""


@pytest.mark.parametrize("mode", ["single-node", "raft"])
def test_a_cluster_opens_again_after_a_full_disk(tmp_path: Path, mode: str) -> None:
    ended = run_script(PROGRAM, tmp_path, mode)
    assert ended.code == 0, ended.errors
