"""Write the keywords of `Service` and `Job` for type checkers.

A model's fields have the types of what it keeps, such as a tuple for `exec`. Its constructor takes
whatever a file may have, such as a list.

Usage: gen_keys.py [--check]
"""

from __future__ import annotations

import sys
import types
from pathlib import Path
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from gen_blocking import tidied
from pydantic import BaseModel

from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.services.declaration import Service

PATH = Path(__file__).parent.parent / "python/zlayer_native/model/workload/keywords.py"
HEAD = '''"""Written by tools/gen_keys.py from the models. Do not edit."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from os import PathLike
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


def main() -> int:
    """Write the module; with `--check`, fail if it differs."""
    text = tidied(HEAD + _keywords(Service) + _keywords(Job), PATH)
    if "--check" not in sys.argv:
        PATH.write_text(text)
    elif not PATH.exists() or PATH.read_text() != text:
        print(f"{PATH} is out of date: run `make bridge`", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
