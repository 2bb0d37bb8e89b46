"""What a running worker of release 274068e starts on SIGHUP, also after an upgrade."""

from zlayer_native.node.daemon.worker_config import main

__all__ = ["main"]
