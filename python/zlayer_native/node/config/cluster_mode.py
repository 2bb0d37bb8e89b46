"""The `cluster` block: a union of the modes, selected by `mode` and, in a worker tier, `role`."""

import pathlib
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, ClassVar, Self, cast

from pydantic import ModelWrapValidatorHandler, ValidationError, model_validator

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.error_messages import as_config_error
from zlayer_native.model.validation.model import Model
lazy from zlayer_native._bridge.lease import AdaptiveTtlConfig


@registry.union
class ClusterMode(Model):
    """What kind of cluster this process is part of. The base of one class for each mode.

    Make one with `load`, `parse`, `default`, `single_node`, or a mode's own class. Frozen,
    hashable, picklable; equal configurations compare equal.
    """

    if TYPE_CHECKING:
        mode: str  # A field of each mode's class.

    #: Set by the module `load`, which imports these classes and so can't be imported here.
    loader: ClassVar[Callable[..., ClusterMode]]

    @classmethod
    def load(
        cls,
        path: pathlib.Path | str | None = None,
        *,
        env: Mapping[str, str] | None = None,
        flags: Mapping[str, Any] | None = None,
    ) -> ClusterMode:
        """Read the `cluster` block of a document: file, then environment, then flags.

        Args:
            path: a YAML, TOML or JSON file, or None for no file. It may hold the block alone.
            env: the environment; None uses `os.environ`.
            flags: values by dotted key, such as `{"cluster.heartbeat_min_ttl": "15s"}`.

        Raises:
            ConfigError: the block is invalid; the message has a line for each problem.
        """
        return ClusterMode.loader(path, env=env, flags=flags)

    @classmethod
    def parse(cls, data: Mapping[str, Any]) -> ClusterMode:
        """Read a `cluster` block from plain data; its `mode` selects the class.

        Raises:
            ConfigError: the block is invalid; the message has a line for each problem.
        """
        try:
            return ClusterMode.model_validate(data)
        except ValidationError as error:
            raise as_config_error(error, ClusterMode, data) from None

    @classmethod
    def default(cls) -> ClusterMode:
        """Return the mode of a configuration that names none: `single-node`."""
        return cls.parse({})

    @classmethod
    def single_node(cls) -> ClusterMode:
        """Return the mode `single-node`: one node, which is always the leader."""
        return cls.parse({"mode": "single-node"})

    def adaptive_ttl_config(self) -> AdaptiveTtlConfig | None:
        """Return the workers' heartbeat TTL settings; None in a mode without workers."""
        return None

    def is_worker_tier_server(self) -> bool:
        """Whether this process is a server of a worker tier."""
        return False

    def is_worker_tier_worker(self) -> bool:
        """Whether this process is a worker of a worker tier."""
        return False

    def with_data_dir(self, data_dir: pathlib.Path) -> Self:
        """Return a copy whose unset directories default to locations under `data_dir`."""
        return self

    if not TYPE_CHECKING:  # As in `Model`.

        def __init__(self, **data: Any) -> None:
            if type(self) is ClusterMode:
                raise TypeError(
                    "ClusterMode is an abstract base class: use parse(), load() or the class of a"
                    " specific mode"
                )
            super().__init__(**data)

        __init__.__pydantic_base_init__ = True

    def _with_default(self, field: str, value: pathlib.Path) -> Self:
        """Return a copy with `value` as the default of an unset field; it still counts as unset."""
        if field in self.model_fields_set:
            return self
        copy = self.model_copy(update={field: value})
        copy.__pydantic_fields_set__.discard(field)
        return copy

    @model_validator(mode="wrap")
    @classmethod
    def _dispatch(cls, value: Any, handler: ModelWrapValidatorHandler[Self]) -> Any:
        if not registry.is_union(cls) or isinstance(value, cls):
            return handler(value)
        return cast("type[ClusterMode]", registry.mode_class(value)).model_validate(value)

    @model_validator(mode="before")
    @classmethod
    def _drop_ignored(cls, data: Any) -> Any:
        """Drop the keys that belong to other roles of this mode, without validating them."""
        if not isinstance(data, dict):
            return data
        ignored = registry.ignored_keys(cls)
        return {key: value for key, value in data.items() if key not in ignored}
