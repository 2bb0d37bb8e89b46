"""Private networks on this node: docs/network.md. The core decides, and these carry it out."""
