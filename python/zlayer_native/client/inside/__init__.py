"""The caller's end of commands, copies and ports in replicas, and of outputs. It loads no core."""
