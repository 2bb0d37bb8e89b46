"""`zlayerd doctor`: the checks of a node, and those that need the daemon's unit and its keys."""
