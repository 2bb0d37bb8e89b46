"""Private networks on this node: docs/reference/network.md. They carry out the core's map."""
