"""The files of a cluster's authority, which are written atomically."""

import contextlib
import fcntl
import json
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.identity.folder_format import check_format
from zlayer_native.identity.names import check_cluster_id
from zlayer_native.system.files import private_files as files

CA_KEY, CA_PEM, TOKEN_KEY, CLUSTER = "ca.key", "ca.pem", "token.key", "cluster.json"
FILES = (CA_KEY, CA_PEM, TOKEN_KEY, CLUSTER)
#: In the file of a server's key pair, this line follows the key.
CERTIFICATE_BEGIN = b"-----BEGIN CERTIFICATE-----"
#: Marker file. As long as it exists, nothing in the folder has been used.
_CREATING = "creating"


def has_authority(folder: Path) -> bool:
    """Whether the folder has an authority's files. An interrupted set-up does not count."""
    if files.exists(folder / _CREATING):
        return False
    return any(files.exists(folder / name) for name in FILES)


def key_pair_path(folder: Path, kind: str, node_id: int) -> Path:
    """Return the file with a server's key and certificate of the kind `server` or `join`."""
    return folder / f"{kind}-{node_id}.pem"


def read_authority_files(folder: Path) -> dict[str, bytes]:
    """Read the contents of all files, by name.

    Raises:
        IdentityError: a file is missing, readable by others, a link, owned by another user, or
            truncated. The message names the file.
    """
    files.check_private_dir(folder)
    check_format(folder)
    if files.exists(folder / _CREATING):
        raise IdentityError(f"{folder}: its set-up was interrupted; run it again")
    return {
        name: (files.read_public if name == CA_PEM else files.read_private)(folder / name)
        for name in (CLUSTER, CA_KEY, CA_PEM, TOKEN_KEY)
    }


def read_cluster_id(folder: Path) -> str:
    """Read the id of the cluster whose files are in the folder; needs no key.

    Raises:
        IdentityError: it can't be read.
    """
    return parse_cluster_id(files.read_private(folder / CLUSTER), folder / CLUSTER)


def write_authority(folder: Path, contents: Mapping[str, bytes]) -> None:
    """Write an authority's files, all or none.

    Raises:
        IdentityError: the folder already has an authority, or can't be used.
    """
    files.make_private_dir(folder)
    check_format(folder)
    with _locked(folder):
        _clear_unfinished(folder)
        files.clear_temporaries(folder)
        existing = [name for name in FILES if files.exists(folder / name)]
        if existing:
            raise IdentityError(f"{folder} already holds a cluster's {', '.join(existing)}")
        files.write_private(folder / _CREATING, b"")
        for name, content in contents.items():
            files.write_private(folder / name, content)
        files.remove(folder / _CREATING)


def _clear_unfinished(folder: Path) -> None:
    """Remove the files of an interrupted set-up; nothing was ever signed with them."""
    if files.exists(folder / _CREATING):
        for name in (*FILES, _CREATING):
            files.remove(folder / name)


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Keep a second process from setting up the same folder."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            raise IdentityError(f"{folder}: another process is setting up this folder") from error
        yield
    finally:
        os.close(descriptor)


def exported_contents(exported: bytes) -> dict[str, bytes]:
    """Parse another server's export into the contents of each file.

    Raises:
        IdentityError: it is not an authority.
    """
    try:
        document = json.loads(exported)
        return {name: str(document[name]).encode() for name in FILES}
    except ValueError, KeyError, TypeError, RecursionError:
        raise IdentityError("the other server did not send a valid CA") from None


def parse_cluster_id(content: bytes, path: Path) -> str:
    """Parse the cluster id from `cluster.json`. `path` is only used in errors.

    Raises:
        IdentityError: the file has no valid id.
    """
    try:
        document = json.loads(content)
        cluster_id = document["cluster_id"]
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise IdentityError(f'{path}: expected {{"cluster_id": …}} (truncated?)') from error
    return check_cluster_id(str(cluster_id))
