"""A `Cluster` over a fake core."""

from types import SimpleNamespace

from zlayer_native.node.cluster.core import CoreCluster
from zlayer_native.node.identity.authority import Authority


def cluster(core, root):
    authority = Authority.create(root / "c")
    server = SimpleNamespace(mode="raft", node_id=1, core=core, authority=authority)
    return CoreCluster(SimpleNamespace(server=server), administration=None)
