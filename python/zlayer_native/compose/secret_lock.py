"""The lock file, which records the services that earlier imports gave each secret to.

A Compose file alone does not show whether `API_KEY` is a new service's key or an old one's new key.
The file also lists the project's folders that became named volumes, because those may have data.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TypedDict, cast

import yaml

from zlayer_native.compose.document import Document
from zlayer_native.errors import ConfigError
from zlayer_native.system.files.whole_file import whole_file

#: For each secret's name, its services, each with the variables, commands and paths that get it.
#: A name without services is retired.
Holders = dict[str, dict[str, list[str]]]

LOCK_NAME = "zlayer-import.lock"
_VERSION = 1
_BYTES_MAX = 1 << 20
_REPAIR = (
    "restore the file, or delete it and import the Compose file as it was when you last applied it"
)
_HEADER = """\
# Written by `zlayerd import`, so that a later import keeps each service's secrets and data.
# It has no passwords. Keep it next to the Compose file, also in version control.
"""


class _Lock(TypedDict, total=False):
    version: int
    secrets: Holders
    data_folders: list[str]


def holders_in(documents: Sequence[Document]) -> Holders:
    """Return the secrets that imported services and jobs use."""
    holders: Holders = {}
    for document in documents:
        for name, place in sorted({*_uses(document)}):
            holders.setdefault(name, {}).setdefault(document["name"], []).append(place)
    return holders


def _uses(document: Document) -> Iterator[tuple[str, str]]:
    texts = {
        **document.get("env", {}),
        "command": " ".join(document.get("exec") or document.get("args", ())),
        "healthcheck": " ".join(document.get("health", {}).get("exec") or ()),
    }
    for variable, name in document.get("env_from_secret", {}).items():
        yield name, variable
        for place, text in texts.items():
            before, reference, _ = text.partition(f"${{{variable}}}")
            if reference:
                yield name, place
            if reference and text.count("${") > 1:
                # The preceding word, such as an option, tells the secrets of one text apart.
                yield name, " ".join([place, *before.rpartition("}")[2].split()[-1:]])
    files = document.get("files", {}).values()
    yield from ((file["secret"], file["at"]) for file in files if "secret" in file)


def moved_names(earlier: Holders, now: Holders) -> set[str]:
    """Return the names under which `secret put` could give a service the value of another.

    Either none of a name's earlier services has it now, or one of them needs another secret in the
    same place.
    """
    occupied = {place for services in now.values() for place in _places(services)}
    return {
        name
        for name in earlier.keys() & now.keys()
        if earlier[name].keys().isdisjoint(now[name])
        or (_places(earlier[name]) - _places(now[name])) & occupied
    }


def _places(services: Mapping[str, Sequence[str]]) -> set[tuple[str, str]]:
    return {(service, place) for service, places in services.items() for place in places}


def read_lock(path: Path) -> Holders:
    """Return the secrets that a lock file records; none if it does not exist.

    Raises:
        ConfigError: it can't be read, is damaged, or has a newer format.
    """
    return _read(path).get("secrets", {})


def read_data_folders(path: Path) -> list[str]:
    """Return the folders that a lock file records as named volumes; raises as `read_lock`."""
    folders = _read(path).get("data_folders", [])
    if not (isinstance(folders, list) and all(isinstance(name, str) for name in folders)):
        raise ConfigError(f"{path}: expected a list of paths as data_folders; {_REPAIR}")
    return folders


def _read(path: Path) -> _Lock:
    try:
        with path.open("rb") as file:
            content = file.read(_BYTES_MAX + 1)
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise ConfigError(f"{path}: can't be read: {error.strerror}") from None
    if len(content) > _BYTES_MAX:
        raise ConfigError(f"{path}: larger than {_BYTES_MAX >> 20} MiB; {_REPAIR}")
    try:
        lock = yaml.safe_load(content)
    except yaml.YAMLError, ValueError, RecursionError:
        lock = None
    match lock:
        case {"version": int(version)} if version > _VERSION:
            raise ConfigError(
                f"{path}: has format {version}, and this release reads format {_VERSION};"
                " upgrade zlayer-native"
            )
        case {"version": int(), "secrets": dict(holders)} if all(map(_is_entry, holders.items())):
            return cast("_Lock", lock)
    raise ConfigError(f"{path}: expected the services of each secret; {_REPAIR}")


def _is_entry(entry: tuple[object, object]) -> bool:
    name, services = entry
    return (
        isinstance(name, str)
        and isinstance(services, dict)
        and all(
            isinstance(places, list) and all(isinstance(text, str) for text in (service, *places))
            for service, places in services.items()
        )
    )


def write_lock(path: Path, holders: Holders, data_folders: Collection[str] = ()) -> None:
    """Replace a lock file. Raises `OSError` if it can't be written."""
    lock: _Lock = {"version": _VERSION, "secrets": holders}
    if data_folders:
        lock["data_folders"] = sorted(data_folders)
    text = yaml.safe_dump(lock, default_flow_style=None, width=1000)
    with whole_file(path) as file:
        file.write((_HEADER + text).encode())
    path.chmod(0o644)  # Other users of the folder need it for their imports.
