"""Reads the secrets of `zlayerd secret put --from-folder` and `--from-env`."""

import codecs
from pathlib import Path

from zlayer_native.client.admin.secrets import AT_ONCE_MAX
from zlayer_native.errors import ConfigError
from zlayer_native.model.documents.env_differences import EnvLine, env_warnings
from zlayer_native.model.documents.env_files import read_env_file, secret_name
from zlayer_native.model.limits import SECRET_BYTES_MAX
from zlayer_native.model.scalars import labels
from zlayer_native.system.files.limited_input import read_limited

#: What editors and file managers leave beside a file, apart from hidden files.
_LEFTOVER_ENDS = ("~", "#", ".bak", ".orig", ".swp")
_LEFTOVER_NAMES = ("desktop.ini", "thumbs.db")
_BYTE_ORDER_MARKS = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def read_folder(folder: Path) -> tuple[dict[str, bytes], list[str]]:
    """Return the content of each file by its name, and notes for people. Links are followed.

    Raises:
        ConfigError: a file can't be a secret, or there are none or too many.
    """
    values = dict[str, bytes]()
    notes = list[str]()
    left_out = list[str]()
    try:
        for path in sorted(folder.iterdir()):
            name = path.name
            is_leftover = name.endswith(_LEFTOVER_ENDS) or name.lower() in _LEFTOVER_NAMES
            if name.startswith(".") or is_leftover or path.is_dir():
                left_out.append(name)
            elif len(values) == AT_ONCE_MAX:
                raise ConfigError(f"{folder} has more than the {AT_ONCE_MAX} secrets of one step")
            else:
                values[name] = _read(path)
                notes += warnings(name, values[name])
    except OSError as error:
        raise ConfigError(f"{error.filename or folder}: {error.strerror}") from None
    if left_out:
        named = ", ".join(left_out[:10]) + (" and more" if len(left_out) > 10 else "")
        notes.append(f"left out, as hidden files, backups or folders: {named}")
    if not values:
        reason = f"{folder} has no secrets: expected a file for each, with the secret's name"
        raise ConfigError("; ".join([reason, *notes]))
    return values, notes


def read_variables(file: Path, prefix: str) -> tuple[dict[str, bytes], list[str]]:
    """Return the value of each variable in a `.env` file by its secret's name, and notes.

    Raises:
        ConfigError: a line can't be a secret, or there are none. No message shows a value.
    """
    lines: dict[str, EnvLine] = {}
    try:
        variables = read_env_file(file, lines)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    for variable, line in lines.items():
        if line.has_unresolved:
            raise ConfigError(
                f"{line.place}: {variable} has a reference that would be stored as written, since"
                " only ${NAME} of an earlier line is replaced: write the value out, or put it in"
                " single quotes to keep the $"
            )
    values = dict[str, bytes]()
    for variable in filter(variables.get, variables):
        name = secret_name(prefix, variable)
        if not labels.is_name(name):
            expected = f"a secret's name is {labels.NAME_EXPECTED}"
            raise ConfigError(f"{file}: {name} is not a valid name, since {expected}")
        if name in values:
            raise ConfigError(f"{file}: two variables would be the secret {name}: rename one")
        values[name] = variables[variable].encode()
    if not values:
        raise ConfigError(f"{file} has no secrets: expected lines such as NAME=VALUE")
    empty = [variable for variable, value in variables.items() if not value]
    notes = [f"left out, since a secret can't be empty: {', '.join(empty)}"] if empty else []
    return values, notes + [note.removeprefix("env_file: ") for note in env_warnings(lines, ())]


def warnings(name: str, value: bytes) -> list[str]:
    """Warn of what an editor or a shell on Windows may have put before a value."""
    if not value.startswith(_BYTE_ORDER_MARKS):
        return []
    return [
        f"warning: {name} begins with a byte order mark, which is stored as part of it: if that is"
        " not meant, save it as UTF-8 without BOM, and put it again"
    ]


def _read(path: Path) -> bytes:
    if not labels.is_name(path.name):
        raise ConfigError(f"{path}: rename it, since a secret's name is {labels.NAME_EXPECTED}")
    path.stat()  # A link may lead nowhere.
    if not path.is_file():
        raise ConfigError(f"{path} is not a regular file: move it out of the folder")
    if not (value := read_limited(path.absolute(), SECRET_BYTES_MAX)):
        raise ConfigError(f"{path} is empty, which a secret can't be: fill or remove it")
    return value
