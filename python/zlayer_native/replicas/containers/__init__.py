"""Images and sandboxes: what the guard's launcher is told, and whether this node can run them."""
