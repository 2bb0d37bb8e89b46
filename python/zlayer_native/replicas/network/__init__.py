"""Private networks on this node, built from the core's map. See docs/reference/network.md."""
