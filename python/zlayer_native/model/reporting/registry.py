"""Registry of the modes and the blocks of keys, for the loader and for error messages.

The classes register themselves by decorator. So the parts that need to know all of them (the choice
of a class by `mode`, suggestions for unknown keys) import none of them.
"""

import typing
from collections.abc import Callable, Mapping

from pydantic import BaseModel

from zlayer_native.model.reporting.field_errors import field_error, field_errors
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import is_null, nearest, shown

#: Mode and role; the role is "" where the mode has none.
type ModeKey = tuple[str, str]

DEFAULT_MODE = "single-node"
_MODE_WITH_ROLES = "worker-tier"  # The one mode that has roles.

#: Every mode, in the order in which messages list them.
_ORDER: tuple[ModeKey, ...] = (
    ("single-node", ""),
    ("raft", ""),
    ("static", ""),
    ("worker-tier", "server"),
    ("worker-tier", "worker"),
)
MODE_NAMES = tuple(dict.fromkeys(mode for mode, _ in _ORDER))
ROLE_NAMES = tuple(role for _, role in _ORDER if role)

_modes: dict[ModeKey, type[BaseModel]] = {}
_unions: set[type[BaseModel]] = set()
#: Title of each block, and where messages say that its keys belong.
_blocks: dict[type[BaseModel], tuple[str, str]] = {}


def mode[Model: type[BaseModel]](name: str, role: str = "") -> Callable[[Model], Model]:
    """Register the class that reads a `cluster` block of this mode and role."""

    def register(cls: Model) -> Model:
        _modes[name, role] = cls
        return cls

    return register


def union[Model: type[BaseModel]](cls: Model) -> Model:
    """Register a base class of several modes, whose blocks are read by one of its subclasses."""
    _unions.add(cls)
    return cls


def block[Model: type[BaseModel]](title: str, *, place: str = "") -> Callable[[Model], Model]:
    """Register a block of keys.

    Args:
        title: the block, as messages name it.
        place: where its keys belong, as messages say it; the title unless given.
    """

    def register(cls: Model) -> Model:
        _blocks[cls] = (title, place or title)
        return cls

    return register


def modes() -> dict[ModeKey, type[BaseModel]]:
    """Return the class of each mode and role."""
    return {key: _modes[key] for key in _ORDER if key in _modes}


def blocks() -> dict[type[BaseModel], tuple[str, str]]:
    """Return each block's title, and where messages say that its keys belong."""
    return dict(_blocks)


def ignored_keys(cls: type[BaseModel]) -> frozenset[str]:
    """Return the keys that a class ignores, because only other roles of its mode have them."""
    mode_names = [name for (name, _), value in _modes.items() if value is cls]
    keys = {
        key
        for (name, _), value in _modes.items()
        if name in mode_names
        for key in value.model_fields
    }
    return frozenset(keys - cls.model_fields.keys())


def ignored_keys_of(data: object) -> frozenset[str]:
    """Return the keys that are ignored in this `cluster` block; none if it has no valid mode."""
    cls = _mode_class_or_none(data)
    return frozenset() if cls is None else ignored_keys(cls)


def owners(key: str, *, of_mode: type[BaseModel] | None = None) -> str:
    """Name the modes that have the key, for messages.

    Args:
        key: a key of some mode.
        of_mode: only the roles of this class's mode.
    """
    wanted = {name for (name, _), value in _modes.items() if of_mode in (None, value)}
    classes = [cls for (name, _), cls in modes().items() if name in wanted]
    return " and to ".join(mode_phrase(cls) for cls in classes if key in cls.model_fields)


def is_block(annotation: object) -> typing.TypeGuard[type[BaseModel]]:
    """Whether a field with this annotation is a block of keys."""
    return isinstance(annotation, type) and issubclass(annotation, BaseModel)


def is_mode(cls: type[BaseModel]) -> bool:
    """Whether the class reads blocks of one mode (and role)."""
    return cls in _modes.values()


def is_union(cls: object) -> bool:
    """Whether the class is a base of several modes."""
    return cls in _unions


def mode_class(data: object) -> type[BaseModel]:
    """Return the class that reads this `cluster` block.

    Raises:
        ValidationError: there is no such mode or role, or this is no block.
    """
    if not isinstance(data, Mapping):
        raise field_errors([((), field_error(f"got {shown(data)}", "a block with a mode"))])
    name = _word(data, "mode", MODE_NAMES, default=DEFAULT_MODE)
    role = _word(data, "role", ROLE_NAMES) if name == _MODE_WITH_ROLES else ""
    return _modes[name, role]


def _word(
    data: Mapping[str, object], key: str, words: tuple[str, ...], *, default: str = ""
) -> str:
    expected = "one of " + ", ".join(words)
    value = data.get(key)
    if default and is_null(value):
        return default
    if key not in data:
        raise field_errors([((key,), field_error("missing", expected))])
    if isinstance(value, str) and str(value) in words:
        return str(value)
    closest = nearest(value, words) if isinstance(value, str) and not is_null(value) else None
    hint = f", did you mean {closest}?" if closest else ""
    raise field_errors([((key,), field_error(f"got {shown(value)}{hint}", expected))])


def mode_phrase(cls: type[BaseModel]) -> str:
    """Name a mode's class for messages, such as `mode worker-tier, role server`."""
    keys = [key for key, value in modes().items() if issubclass(value, cls)]
    name, role = keys[0]
    return f"mode {name}, role {role}" if role and len(keys) == 1 else f"mode {name}"


def mode_title(cluster: BaseModel) -> str:
    """Name a block's mode for display, such as `worker-tier (server)`."""
    name, role = next(key for key, value in modes().items() if isinstance(cluster, value))
    return f"{name} ({role})" if role else name


def model_at(root: type[BaseModel], path: Path, data: object) -> type[BaseModel] | None:
    """Return the model of the block at `path` in `data`, or None if there is none."""
    model: type[BaseModel] | None = root
    for key in (None, *path):
        if key is not None and isinstance(data, Mapping):
            if model is not None:
                field = model.model_fields.get(str(key))
                model = _model_in(field.annotation) if field else None
            data = data.get(key)
        elif isinstance(data, list | tuple) and isinstance(key, int):
            data = data[key]
        if is_union(model):
            model = type(data) if isinstance(data, BaseModel) else _mode_class_or_none(data)
    return model


def _mode_class_or_none(data: object) -> type[BaseModel] | None:
    try:
        return mode_class(data)
    except ValueError:
        return None


def _model_in(annotation: object) -> type[BaseModel] | None:
    return next(filter(is_block, (annotation, *typing.get_args(annotation))), None)
