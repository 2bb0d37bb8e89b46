"""What `Cluster.open` takes as a configuration."""

from pathlib import Path

import pytest

import zlayer_native as zl


async def test_the_whole_configuration_as_a_dict(tmp_path: Path) -> None:
    config = {"data_dir": tmp_path / "state", "cluster": {"mode": "single-node"}}
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(timeout=30)
        declared = {"name": "once", "exec": ["true"], "restart": "never"}
        changed = await cluster.services.apply(declared, dry_run=True)
    assert (tmp_path / "state").is_dir()
    assert "the program runs again" in changed.notes[-1]


async def test_a_dict_without_keys_of_the_document_is_the_cluster_block() -> None:
    with pytest.raises(zl.ConfigError, match=r"cluster\.mode: got 'rafd'"):
        await zl.Cluster.open({"mode": "rafd"})
