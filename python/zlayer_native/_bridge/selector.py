"""Label selectors. Wraps `rust/zlayer-py/src/selector.rs`.

The API, the CLI, `Cluster.nodes` and placement share this grammar, which the core parses.
"""

from zlayer_native._native import Selector

__all__ = ["Selector"]
