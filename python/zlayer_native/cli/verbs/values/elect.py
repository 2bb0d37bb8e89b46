"""`zlayerd elect`: see `lock`."""

from zlayer_native.cli.verbs.values.lock import elect_app as app

__all__ = ["app"]
