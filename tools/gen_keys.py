"""Write the models' keywords for type checkers, and the configuration's defaults.

A model's fields have the types of what it keeps, such as a tuple for `exec`. Its constructor takes
whatever a file may have, such as a list.

Usage: gen_keys.py [--check]
"""

import enum
import sys
import types
from pathlib import Path
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from gen_blocking import tidied
from pydantic import BaseModel
from pydantic.fields import FieldInfo

from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.scalars.labels import Labels
from zlayer_native.model.services.declaration import Service
from zlayer_native.node.config import Config
from zlayer_native.node.config.peers import StaticPeer
from zlayer_native.node.config.raft import Raft
from zlayer_native.node.config.static import Static
from zlayer_native.node.config.worker_tier import WorkerTierServer, WorkerTierWorker

PACKAGE = Path(__file__).parent.parent / "python/zlayer_native"
HEAD = '''"""Written by tools/gen_keys.py from the models. Do not edit."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from os import PathLike
from pathlib import Path
from typing import Any, Literal, Required, TypedDict

from pydantic import BaseModel
'''
#: The short forms that keys take beside the type of their field.
SHORT_FORMS = {
    "artifact": "str | PathLike[str]",
    "each": "PathLike[str] | Sequence[str | float | PathLike[str]]",
    "publish": "Sequence[str | int]",
    "restart": "str",
    "schedule": "str",
    "umask": "int",
    **dict.fromkeys(("timeout", "keep_for", "keep_results_for"), "float"),
}


def _written(annotation: Any) -> list[str]:
    """Return the types that a field of this type takes."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return _written(arguments[0])
    if origin in (Union, types.UnionType):
        return [text for one in arguments for text in _written(one)]
    if origin is Literal:
        return [f"Literal{[*arguments]!r}"]
    if origin is tuple:
        return ["Sequence[str]" if _written(arguments[0]) == ["str"] else "Sequence[Any]"]
    if origin is dict:
        return ["Mapping[str, Any]"]
    if annotation in (bool, int, float, str):
        return [annotation.__name__]
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return ["Mapping[str, Any]", "BaseModel"]
    return [] if annotation is type(None) else ["Any"]


def _keywords(model: type[BaseModel]) -> str:
    lines = [
        f"class {model.__name__}Keywords(TypedDict, total=False):",
        f'    """The keywords of `{model.__name__}`. None leaves a key unset."""\n',
    ]
    for name, field in model.model_fields.items():
        taken = [*_written(field.annotation), *filter(None, [SHORT_FORMS.get(name)])]
        text = " | ".join(dict.fromkeys(taken))
        lines.append(
            f"    {name}: {f'Required[{text}]' if field.is_required() else f'{text} | None'}"
        )
    return "\n".join(["\n", *lines, ""])


def _setting_types(field: FieldInfo) -> list[str]:
    """Return the types that a setting of a cluster mode accepts."""
    kinds = {getattr(validator, "kind", None) for validator in field.metadata}
    values = get_args(field.annotation)
    if "duration" in kinds:
        accepted = ["int", "str", "timedelta"]
    elif "path" in kinds:
        accepted = ["str", "Path"]
    elif field.annotation is Labels:
        accepted = ["Mapping[str, str]"]
    elif values and isinstance(values[0], enum.Enum):
        accepted = ["str"]
    else:
        accepted = _written(field.annotation)
    return [*accepted, "None"] if field.default is None else accepted


def _settings(name: str, *models: type[BaseModel]) -> str:
    """Return the keywords of a class that creates one of these models."""
    lines = [
        f"class {name}Keywords(TypedDict, total=False):",
        f'    """The keywords of `{name}`."""\n',
    ]
    fields = {key: field for model in models for key, field in model.model_fields.items()}
    for key, field in fields.items():
        text = " | ".join(_setting_types(field))
        is_required = field.is_required() if len(models) == 1 else key == "role"
        lines.append(f"    {key}: {f'Required[{text}]' if is_required else text}")
    return "\n".join(["\n", *lines, ""])


def _defaults() -> str:
    """Return a module with the defaults that are the same on every machine."""
    defaults = Config(data_dir=Path("/")).model_dump(exclude={"name", "data_dir"})
    return f"DEFAULTS: dict[str, Any] = {defaults!r}\n"


def main() -> int:
    """Write the modules; with `--check`, fail if one of them differs."""
    modes = [Raft, Static, StaticPeer, WorkerTierServer, WorkerTierWorker]
    modules = {
        "model/workload/keywords.py": [_keywords(Service), _keywords(Job)],
        "node/config/defaults.py": [_defaults()],
        "node/config/keywords.py": [
            *(_settings(mode.__name__, mode) for mode in modes),
            _settings("WorkerTier", WorkerTierServer, WorkerTierWorker),
        ],
    }
    for name, classes in modules.items():
        path = PACKAGE / name
        text = tidied(HEAD + "".join(classes), path)
        if "--check" not in sys.argv:
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            print(f"{path} is out of date: run `make bridge`", file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
