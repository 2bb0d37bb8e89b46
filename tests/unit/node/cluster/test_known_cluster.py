"""With `cluster_id`, a daemon never founds a cluster or enrols anew."""

import pytest

from tests.unit.node.worker.fakes import Issuer
from zlayer_native import Cluster, IdentityError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.store import IdentityStore
from zlayer_native.node.cluster.known_cluster import check_known_cluster
from zlayer_native.node.config import Config
from zlayer_native.node.daemon.worker_config import read_in_subprocess


async def test_a_server_needs_the_ca_and_the_log_of_its_cluster(tmp_path):
    data = tmp_path / "data"
    with pytest.raises(IdentityError, match="cluster holds no data of cluster abc"):
        await Cluster.open(Config(data_dir=data, cluster_id="abc"))
    assert not data.exists()

    own = Config(data_dir=data, cluster_id=Authority.create(data / "cluster").cluster_id)
    (data / "control").mkdir()
    with pytest.raises(IdentityError, match="control holds no data"):
        check_known_cluster(own)
    (data / "control/segment").touch()
    check_known_cluster(own)
    with pytest.raises(IdentityError, match=f"belongs to cluster {own.cluster_id}"):
        check_known_cluster(Config(data_dir=data, cluster_id="abc"))


def test_a_worker_needs_its_identity_although_it_has_a_token(tmp_path):
    data, identity = tmp_path / "data", Issuer(tmp_path).identity()
    words = ["--data-dir", str(data), "--server", "127.0.0.1:1", "--token-file", "token"]
    words += ["--set", f"cluster_id={identity.cluster_id}"]
    with pytest.raises(IdentityError, match="identity holds no data of cluster"):
        read_in_subprocess(words)
    assert not data.exists()
    IdentityStore(data / "worker/identity").save(identity)
    assert read_in_subprocess(words).identity == identity
