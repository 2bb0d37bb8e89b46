"""The key `env_file`, which is read on the caller's machine and merged into `env`."""

import io
import re
from pathlib import Path
from typing import Any

lazy from dotenv.parser import parse_stream

from zlayer_native.model.documents.env_differences import EnvLine, env_line
from zlayer_native.model.readers.builder import SOURCE_BYTES_MAX
from zlayer_native.model.readers.text_files import read_text
from zlayer_native.model.reporting.problems import is_null, shown
from zlayer_native.model.reporting.redaction import shown_path
from zlayer_native.model.workload.variables import fill, substituted_variables

#: Maximum bytes of all variables; the same limit as in the core.
_BYTES_MAX = 32 << 10
_FILES_MAX = 16
#: `${NAME:-default}`, or its escape. The default may have plain references.
_DEFAULT = re.compile(r"(\$?)\$\{(\w+):-((?:[^{}]|\$\{\w+\})*)\}", re.ASCII)
#: What other programs would take for a reference: `${…`, or `$NAME` in upper case.
_UNRESOLVED = re.compile(r"\$(?:\{|[A-Z][A-Z_]{2,}\b)")


def merge_env_files(data: dict[str, Any], folder: Path, lines: dict[str, EnvLine]) -> list[Path]:
    """Merge a document's `env_file` into its `env`.

    A later file overrides an earlier one, and `env` and `env_from_secret` override all files.

    `lines` gets the line of each variable that comes from a file.

    Returns:
        The files that were read.

    Raises:
        ValueError: a file can't be read or understood. The message has none of its values.
    """
    if is_null(given := data.pop("env_file", None)):
        return []
    names = given if isinstance(given, list) else [given]
    if len(names) > _FILES_MAX or not all(
        isinstance(name, str) and name.isprintable() for name in names
    ):
        raise ValueError(f"got {shown(given)} (expected a path, or a list of up to {_FILES_MAX})")
    variables: dict[str, str] = {}
    for name in names:
        _read(folder / name, variables, lines)
    env: Any
    secret: Any
    env, secret = (
        {} if is_null(data.get(key)) else data[key] for key in ("env", "env_from_secret")
    )
    # If either is not a mapping, the model's validation reports that later.
    if isinstance(env, dict) and isinstance(secret, dict):
        data["env"] = {name: value for name, value in variables.items() if name not in secret} | env
        for name in (*env, *secret):
            lines.pop(name, None)
    return [folder / name for name in names]


def read_env_file(path: Path, lines: dict[str, EnvLine] | None = None) -> dict[str, str]:
    """Return the variables of one file. `lines` gets the line of each.

    Raises:
        ValueError: the file can't be read or understood. The message has none of its values.
    """
    variables: dict[str, str] = {}
    _read(path, variables, {} if lines is None else lines)
    return variables


def secret_name(prefix: str, variable: str) -> str:
    """Return the name of the secret that holds a variable, such as `shop.SECRET_KEY`."""
    return f"{prefix}.{variable.strip('_')}".removeprefix(".")


def _read(path: Path, variables: dict[str, str], lines: dict[str, EnvLine]) -> None:
    # Not `dotenv_values`: it skips bad lines, and fills in the caller's own variables.
    size = sum(len(name) + len(value) for name, value in variables.items())
    for name, value, (written, first), is_invalid in parse_stream(
        io.StringIO(read_text(path, SOURCE_BYTES_MAX))
    ):
        line = first + written.count("\n") - written.lstrip().count("\n")
        if is_invalid or (name is not None and value is None):
            raise ValueError(f"{path}:{line} is not NAME=VALUE, or has an unmatched quote")
        if name is None or value is None:
            continue
        right = written.partition("=")[2].lstrip()
        lines[name] = env_line(f"{shown_path(str(path))}:{line}", right, value, variables)
        if len(value) <= _BYTES_MAX and not right.startswith("'"):
            value = _with_defaults(value, variables)
            # Without the earlier values, which may have a literal `$`.
            rest = fill(value, dict.fromkeys(substituted_variables(value) & variables.keys(), " "))
            if _UNRESOLVED.search(rest) or lines[name].earlier:
                lines[name] = lines[name]._replace(has_unresolved=True)
            value = fill(value, variables)
        size += len(value) + (-len(variables[name]) if name in variables else len(name))
        variables[name] = value
        if size > _BYTES_MAX:
            raise ValueError(
                f"{path}:{line}: the variables exceed {_BYTES_MAX >> 10} KiB: use `files`"
            )


def _with_defaults(value: str, variables: dict[str, str]) -> str:
    """Replace each `${NAME:-default}` by `${NAME}`, or by the default if that is unset or empty."""

    def substitute(match: re.Match[str]) -> str:
        escape, name, default = match.groups()
        if escape:
            return match[0][1:]
        return f"${{{name}}}" if variables.get(name) else default

    return _DEFAULT.sub(substitute, value)
