"""What a replica inherits from its worker: a few variables, and for `python:` the interpreter."""

import os
import site
import sys
from pathlib import Path

from zlayer_native.replicas.isolation.faults import printable
from zlayer_native.system.files import presence
from zlayer_native.system.processes import utf8_mode
from zlayer_native.system.processes.interpreter import find_interpreter

#: Variables of the worker that every replica gets, besides those of the locale (`LC_…`).
_NAMES = ("CUDA_DEVICE_ORDER", "CUDA_VISIBLE_DEVICES", "LANG", "LANGUAGE", "PATH", "TZ")
#: Variables that an interpreter's environment depends on, besides its own (`PYTHON…`).
_INTERPRETER_NAMES = ("CONDA_PREFIX", "LD_LIBRARY_PATH", "VIRTUAL_ENV")
#: Names the Python of services and jobs, if that is not the daemon's. `zlayerd upgrade` points this
#: link at the Python of the environment that it replaces.
_LINK = Path(sys.prefix, "default-python")


def worker_variables() -> dict[str, str]:
    """Return the variables that every replica starts from."""
    variables = {
        name: value
        for name, value in os.environ.items()
        if name in _NAMES or name.startswith("LC_")
    }
    # Output goes to a pipe, where Python would buffer it, and lose it at a stop.
    return {**variables, "PYTHONUNBUFFERED": "1"}


def interpreter_variables() -> dict[str, str]:
    """Return the variables with which another process finds the modules that this one finds."""
    variables = {name: os.environ[name] for name in _INTERPRETER_NAMES if name in os.environ}
    if not sys.flags.ignore_environment:
        variables |= {
            name: value for name, value in os.environ.items() if name.startswith("PYTHON")
        }
    if utf8_mode.was_entered():  # A replica follows its own locale.
        variables.pop(utf8_mode.VARIABLE, None)
    if paths := variables.get("PYTHONPATH"):  # The replica has another working directory.
        absolute = (str(Path(path).absolute()) for path in paths.split(os.pathsep))
        variables["PYTHONPATH"] = os.pathsep.join(absolute)
    if site.USER_BASE and site.USER_SITE in sys.path:  # The replica may have another home.
        variables["PYTHONUSERBASE"] = site.USER_BASE
    return variables


def only_utf8(variables: dict[str, str]) -> dict[str, str]:
    """Drop values that are not UTF-8, which crun rejects; in a path list, only that entry."""
    return {
        name: os.pathsep.join(entries)
        for name, value in variables.items()
        if name == printable(name)
        if (entries := [entry for entry in value.split(os.pathsep) if entry == printable(entry)])
    }


def module_folders() -> list[str]:
    """Return the folders of `PYTHONPATH`, and the user's site-packages if those are in use."""
    paths = only_utf8(interpreter_variables()).get("PYTHONPATH", "").split(os.pathsep)
    return [path for path in (*paths, *{site.USER_SITE} & {*sys.path}) if path and path != "/"]


def daemon_python() -> str:
    """Return the resolved path of the interpreter that this process runs."""
    return os.path.realpath(find_interpreter())


def linked_python() -> Path | None:
    """Return the Python that the link `default-python` names, which may be an environment's."""
    is_usable = presence.is_symlink(_LINK) and presence.is_file(_LINK)
    return _LINK.parent / _LINK.readlink() if is_usable else None


def interpreter_command() -> list[str]:
    """Return this process's interpreter, with the options that it was started with.

    Raises:
        ZLayerError: none is found.
    """
    flags = sys.flags
    return [
        find_interpreter(),
        *["-O"] * flags.optimize,
        *(["-B"] if flags.dont_write_bytecode else []),
        *(["-s"] if flags.no_user_site else []),
        *(f"-W{option}" for option in sys.warnoptions),
        *(
            f"-X{key}" if value is True else f"-X{key}={value}"
            for key, value in sys._xoptions.items()
            if not (utf8_mode.was_entered() and key in ("utf8", utf8_mode.OPTION))
        ),
    ]
