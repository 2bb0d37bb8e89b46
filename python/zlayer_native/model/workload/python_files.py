"""The files in which a project asks for a Python version. `zlayerd new` and workers share this."""

import contextlib
import re
import tomllib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from zlayer_native.model.workload.requirements_file import lines_of, text_of

#: A version of CPython, as the files of pyenv, uv and Heroku spell it.
_CPYTHON = re.compile(r"(?:c?python[-@]?)?([0-9]+(?:\.[0-9]+){0,2})(?:\.[x*])?", re.IGNORECASE)
_CHARACTERS_MAX = 60


class PythonWish(NamedTuple):
    """A Python version that a file asks for.

    Attributes:
        file: the file's path.
        version: such as `3.12`. Any other text is kept, such as `pypy3.10`.
    """

    file: str
    version: str

    @property
    def is_number(self) -> bool:
        """Whether `version` is a version of CPython."""
        return bool(_CPYTHON.fullmatch(self.version))


def python_wish(folders: Sequence[Path], read: Callable[[Path], bytes]) -> PythonWish | None:
    """Return the wish of the first folder that has one. `read` gives nothing for a missing file."""
    return next(python_wishes(folders, read), None)


def python_wishes(folders: Sequence[Path], read: Callable[[Path], bytes]) -> Iterator[PythonWish]:
    """Yield the wishes in these folders, the one that counts first."""
    for folder in folders:
        for name, parse in _FILES.items():
            with contextlib.suppress(ValueError):
                if written := parse(text_of(read(folder / name), name)):
                    number = _CPYTHON.fullmatch(written)
                    version = number[1] if number else written[:_CHARACTERS_MAX]
                    yield PythonWish(str(folder / name), version)


def _first_line(text: str) -> str:
    return next(iter(lines_of(text)), "")


def _of_pipfile(text: str) -> str:
    requires = tomllib.loads(text).get("requires")
    table = requires if isinstance(requires, dict) else {}
    return str(table.get("python_full_version") or table.get("python_version") or "")


_FILES = {".python-version": _first_line, "runtime.txt": _first_line, "Pipfile": _of_pipfile}
