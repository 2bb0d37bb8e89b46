"""The keywords of `Cluster.open` build the configuration that a file would."""

import pytest

import zlayer_native as zl
from zlayer_native.node.folder.keywords import config_of_keywords
from zlayer_native.node.folder.serving_record import plain_config

#: Addresses that are reserved for documentation, and so are not this machine's.
_OTHERS = {1: "192.0.2.1", 3: "[2001:db8::3]:4002"}


def test_the_node_is_the_peer_with_this_machine_s_address(tmp_path):
    config = zl.Config(**config_of_keywords(tmp_path, {**_OTHERS, 2: "127.0.0.1"}, None))
    assert (config.cluster.mode, config.cluster.node_id) == ("raft", 2)
    assert {peer.id: (peer.raft_addr, peer.api_addr) for peer in config.cluster.peers} == {
        1: ("192.0.2.1:3671", "192.0.2.1:3669"),
        2: ("127.0.0.1:3671", "127.0.0.1:3669"),
        3: ("[2001:db8::3]:4002", "[2001:db8::3]:4000"),
    }


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"peers": _OTHERS}, "no peer has an address of this machine"),
        ({"peers": {1: "127.0.0.1", 2: "127.0.0.2"}}, "the peers 1, 2 have .* node_id="),
        ({"peers": {1: "a b"}}, r"peers\[1\]: got 'a b'"),
        ({"peers": _OTHERS, "node_id": 2}, "no peer has this node's id 2"),
        ({"node_id": 2}, "also pass peers="),
    ],
)
async def test_wrong_keywords_create_nothing(tmp_path, keywords, message):
    with pytest.raises(zl.ConfigError, match=message):
        await zl.Cluster.open(data_dir=tmp_path / "data", **keywords)
    assert not [*tmp_path.iterdir()]


async def test_a_missing_keys_file_names_the_command_that_makes_it(tmp_path):
    peers = {**_OTHERS, 2: "127.0.0.1"}
    with pytest.raises(zl.IdentityError, match=r"zlayerd init --data-dir \S+ --save-keys keys`"):
        await zl.Cluster.open(data_dir=tmp_path / "data", keys_file="keys", peers=peers)


@pytest.mark.parametrize(
    "cluster",
    [
        zl.SingleNode(),
        zl.Raft(node_id=1, peers=[{"id": 1, "raft_addr": "a:1", "api_addr": "a:2"}]),
        {
            "mode": "worker-tier",
            "role": "server",
            "node_id": 1,
            "peers": [{"id": 1, "raft_addr": "a:1", "api_addr": "a:2"}],
            "heartbeat_grace": "20s",
        },
    ],
)
def test_a_recorded_configuration_loads_back_in_any_directory(tmp_path, monkeypatch, cluster):
    def config(folder):
        backups = {"every": "1h", "keep": 2, "dir": f"{folder}backups"}
        services = {"cache_size": "1GiB", "refuse": ["cp"]}
        return zl.Config(
            data_dir=f"{folder}data", backups=backups, services=services, cluster=cluster
        )

    monkeypatch.chdir(tmp_path)
    recorded = plain_config(config(""), only_set=True)
    monkeypatch.chdir("/")
    assert zl.Config(**recorded) == config(f"{tmp_path}/")
    assert "name" not in recorded
