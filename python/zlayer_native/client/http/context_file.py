"""The CLI's contexts: named clusters, with their server addresses and API secrets.

    {"current": "prod", "contexts": {"prod": {"addresses": ["https://10.0.0.1:3669"], …}}}

The file is `$XDG_CONFIG_HOME/zlayerd/contexts.json`, of mode 0600: it may hold secrets.
"""

import json
import os
import stat
import sys
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from zlayer_native.errors import ConfigError, IdentityError
from zlayer_native.system.files.limited_input import read_limited
lazy from zlayer_native.system.files import private_files as files
lazy from zlayer_native.system.files.whole_file import whole_file

#: Maximum size of the file. One context takes less than 1 KiB.
_BYTES_MAX = 16 * 1024 * 1024
#: The built-in context for this machine's own server, and that server's address.
LOCAL, LOCAL_ADDR = "local", "http://127.0.0.1:3669"
_PRIVATE_BITS = stat.S_IRWXG | stat.S_IRWXO


@dataclass(frozen=True, kw_only=True)
class Context:
    """The connection settings of a cluster. Paths are absolute."""

    #: URLs of the servers' HTTP APIs.
    addresses: tuple[str, ...]
    #: File that contains the API secret.
    token_file: str = ""
    #: The API secret itself.
    token: str = field(default="", repr=False)
    #: CA of the servers' https certificates, PEM.
    ca_file: str = ""
    #: The project that commands act in.
    project: str = ""


@dataclass(frozen=True, kw_only=True)
class Contexts:
    """All contexts, and the name of the default one; `current` is empty if there is none."""

    current: str = ""
    named: dict[str, Context] = field(default_factory=dict)

    def get(self, name: str) -> Context:
        """Return a context.

        Raises:
            ConfigError: there is none of that name.
        """
        if name == LOCAL:
            return Context(addresses=(LOCAL_ADDR,))
        if name not in self.named:
            known = ", ".join([LOCAL, *self.named])
            raise ConfigError(f"there is no context {name!r} in {path()}; known contexts: {known}")
        return self.named[name]

    def using(self, name: str) -> Contexts:
        """Return a copy in which `name` is the current context; raises as `get`."""
        self.get(name)
        return replace(self, current="" if name == LOCAL else name)

    def with_context(self, name: str, context: Context) -> Contexts:
        """Return a copy with a context added."""
        return replace(self, named={**self.named, name: context})

    def without(self, name: str) -> Contexts:
        """Return a copy with a context removed; raises as `get`."""
        self.get(name)
        named = {other: context for other, context in self.named.items() if other != name}
        return Contexts(current="" if self.current == name else self.current, named=named)


class _File(TypedDict):
    current: NotRequired[str]
    #: The fields of each `Context`, by its name.
    contexts: dict[str, dict[str, Any]]


def path() -> Path:
    """Return the file's place: `~/.config` or `%APPDATA%`, or an absolute `XDG_CONFIG_HOME`."""
    home = Path(os.environ.get("XDG_CONFIG_HOME", ""))
    if not home.is_absolute() and sys.platform == "win32":
        home = Path(os.environ.get("APPDATA", ""))
    if not home.is_absolute():
        home = Path("~/.config").expanduser()
    return home / "zlayerd" / "contexts.json"


def ca_path(name: str) -> Path:
    """Return the file that stores the CA of a context that was added with `--ca-data`."""
    return path().with_name(f"{name}.ca.pem")


def load() -> Contexts:
    """Read the file; without one there are no contexts.

    Raises:
        ConfigError: the file is unreadable or malformed, or other users may read it.
    """
    file = path()
    try:
        mode = stat.S_IMODE(file.stat().st_mode)
        content = read_limited(file, _BYTES_MAX)
    except FileNotFoundError:
        return Contexts()
    except OSError as error:
        raise ConfigError(f"{file}: {error.strerror}") from error
    if mode & _PRIVATE_BITS and sys.platform != "win32":
        raise ConfigError(f"{file}: mode {mode:04o} lets others read its secrets: chmod 600 {file}")
    try:
        document: _File = json.loads(content)
        named = {name: _context(value) for name, value in document["contexts"].items()}
        return Contexts(current=str(document.get("current", "")), named=named)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
        raise ConfigError(
            f"{file}: can't be used ({type(error).__name__}: {error}): fix or delete it"
        ) from None


def _context(document: dict[str, Any]) -> Context:
    return Context(**{**document, "addresses": tuple(document["addresses"])})


def _document(context: Context) -> dict[str, Any]:
    # Omit an empty `project`, because earlier releases can't read a file that has this key.
    return {key: value for key, value in asdict(context).items() if value or key != "project"}


def names() -> list[str]:
    """Return the names of all contexts, for shells to complete; none if the file is unusable."""
    try:
        return [LOCAL, *load().named]
    except ConfigError:
        return []


def save(contexts: Contexts) -> None:
    """Replace the file atomically, creating it and its directory if necessary.

    Raises:
        IdentityError: it can't be written.
    """
    document: _File = {
        "current": contexts.current,
        "contexts": {name: _document(context) for name, context in contexts.named.items()},
    }
    write(path(), json.dumps(document, indent=2) + "\n")


def write(file: Path, text: str) -> None:
    """Replace a file in the folder of the contexts; raises as `save`."""
    if sys.platform == "win32":
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
            with whole_file(file) as new:
                new.write(text.encode())
        except OSError as error:
            raise IdentityError(f"{file}: can't be written: {error.strerror}") from error
        return
    if not file.parent.is_dir():
        files.make_private_dir(file.parent)
    files.write_private(file, text.encode())
