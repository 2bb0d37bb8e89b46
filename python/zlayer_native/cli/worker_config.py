"""Compatibility: a running worker of release 274068e runs this module on SIGHUP."""

from zlayer_native.node.daemon.worker_config import main

__all__ = ["main"]
