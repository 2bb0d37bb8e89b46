"""Mode `single-node`: this node alone. It always leads."""

from typing import Literal

from zlayer_native.model.reporting import registry
from zlayer_native.node.config.cluster_mode import ClusterMode


@registry.mode("single-node")
class SingleNode(ClusterMode):
    """Mode `single-node`: one node without peers. The default."""

    mode: Literal["single-node"] = "single-node"
