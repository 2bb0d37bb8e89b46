"""The keys file: a cluster's authority as one file, to carry to another machine or to a backup.

It contains the authority's files as they are on disk, so encrypted keys stay encrypted.
"""

import json
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.authority_files import (
    exported_contents,
    has_authority,
    read_authority_files,
    read_cluster_id,
)
from zlayer_native.identity.passphrase import Passphrase
from zlayer_native.system.files import private_files as files

#: Maximum size of a keys file in bytes. A typical file has about 2,000.
KEY_FILE_BYTES_MAX = 64 << 10


def export_key_file(folder: Path) -> bytes:
    """Return the contents of a keys file for the authority in `folder`. The result is secret.

    Raises:
        IdentityError: the authority's files can't be read.
    """
    contents = {name: content.decode() for name, content in read_authority_files(folder).items()}
    return json.dumps(contents).encode() + b"\n"


def open_key_file(content: bytes, source: Path, passphrase: Passphrase | None) -> Authority:
    """Return the authority of a keys file; see `install_key_file`. Writes nothing."""
    try:
        contents = exported_contents(content)
    except IdentityError:
        raise IdentityError(
            f"{source} is not a keys file, or is truncated; `zlayerd init --save-keys FILE` writes"
            " one on a machine of the cluster"
        ) from None
    return Authority.from_contents(contents, source, passphrase=passphrase)


def install_key_file(
    content: bytes, source: Path, folder: Path, passphrase: Passphrase | None
) -> Authority:
    """Write the authority from a keys file into `folder`, unless it is already installed.

    Args:
        content: contents of the keys file.
        source: its name, for errors.
        folder: directory of the CA's files; made if it is missing.
        passphrase: decrypts the file's keys, and encrypts them on disk.

    Raises:
        IdentityError: it is not a keys file, its keys can't be decrypted, or the folder belongs to
            another cluster. Nothing is written then.
    """
    authority = open_key_file(content, source, passphrase)
    if not has_authority(folder):
        return Authority.install(folder, authority.export(), passphrase=passphrase)
    files.make_private_dir(folder)
    if (installed_id := read_cluster_id(folder)) != authority.cluster_id:
        raise IdentityError(
            f"{folder} belongs to cluster {installed_id}, but {source} belongs to"
            f" {authority.cluster_id}; to move this machine to that cluster, set its data folder"
            " aside first"
        )
    return Authority.open(folder, passphrase=passphrase)
