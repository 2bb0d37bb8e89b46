"""A `Cluster` over a fake core."""

from types import SimpleNamespace

from zlayer_native.identity.authority import Authority
from zlayer_native.node.cluster.core import CoreCluster


def cluster(core, root):
    authority = Authority.create(root / "c")
    server = SimpleNamespace(mode="raft", node_id=1, core=core, authority=authority, need_node=None)
    return CoreCluster(SimpleNamespace(server=server))
