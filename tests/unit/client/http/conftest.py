"""The command line's fixtures: no settings of this machine, and a fake cluster."""

from tests.unit.cli.conftest import _clean, alone, authority, cluster, server, settings, zlayerd

__all__ = ["_clean", "alone", "authority", "cluster", "server", "settings", "zlayerd"]
