"""Images and sandboxes: their launcher configuration, and whether this node can run them."""
