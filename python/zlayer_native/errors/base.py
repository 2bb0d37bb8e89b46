"""The base class, and the errors of configuration and unsupported operations."""

from collections.abc import Sequence

lazy from zlayer_native.advice import Advice


class ZLayerError(Exception):
    """Base class of all zlayer-native errors. `advice` has the commands that the core suggests."""

    advice: tuple[Advice, ...] = ()


class ConfigError(ZLayerError, ValueError):
    """A configuration can't be used. `problems` holds a line for each problem."""

    def __init__(self, message: str, *, problems: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.problems = tuple(problems)


class NotSupported(ZLayerError):
    """This version does not support the mode or operation, or a required package is missing."""
