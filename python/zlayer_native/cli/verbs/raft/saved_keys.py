"""The keys that an operator has saved: a copy of a server's `cluster/` folder, or a keys file."""

import contextlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature

from zlayer_native.errors import ConfigError, IdentityError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.authority_files import (
    CA_KEY,
    CA_PEM,
    CLUSTER,
    FILES,
    TOKEN_KEY,
    exported_contents,
    parse_cluster_id,
)
from zlayer_native.identity.certificate import parse_pem
from zlayer_native.identity.key_file import KEY_FILE_BYTES_MAX
from zlayer_native.identity.keys import is_sealed
from zlayer_native.identity.next_ca import CROSS_PEM
from zlayer_native.identity.passphrase import read_passphrase
from zlayer_native.node.config import CaConfig
from zlayer_native.system.files import presence
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.limited_input import read_limited

_JOINED = "server.json"
_OPTIONAL_FILES = (CROSS_PEM, _JOINED, "format")


@dataclass(frozen=True)
class SavedKeys:
    """The contents of a cluster's key files, by name. Owners and modes of a copy do not matter."""

    path: Path
    contents: Mapping[str, bytes] = field(repr=False)

    @classmethod
    def read(cls, path: Path) -> SavedKeys:
        """Read a folder or a keys file.

        Raises:
            ConfigError: a file is missing or can't be read.
            IdentityError: the file is not a keys file.
        """
        try:
            if presence.is_dir(path):
                names = [
                    *FILES,
                    *(name for name in _OPTIONAL_FILES if presence.exists(path / name)),
                ]
                return cls(path, {n: read_limited(path / n, files.FILE_BYTES_MAX) for n in names})
            return cls(path, exported_contents(read_limited(path, KEY_FILE_BYTES_MAX)))
        except OSError as error:
            raise ConfigError(
                f"the keys can't be read: {error.filename}: {error.strerror}; --keys takes a whole"
                " copy of a server's cluster/ folder, or a keys file"
            ) from None
        except IdentityError:
            raise IdentityError(
                f"{path} is not a keys file, or is truncated; `zlayerd init --save-keys FILE`"
                " writes one on a machine of the cluster"
            ) from None

    @property
    def cluster_id(self) -> str:
        """The id of the cluster that the keys belong to."""
        return parse_cluster_id(self.contents[CLUSTER], self.path / CLUSTER)

    @property
    def node_id(self) -> int:
        """The id of the server that the keys were saved from. The first server records none."""
        try:
            return int(json.loads(self.contents.get(_JOINED, b'{"node_id": 1}'))["node_id"])
        except ValueError, KeyError, TypeError:
            raise IdentityError(f"{self.path / _JOINED} is damaged (truncated?)") from None

    @property
    def certificate(self) -> x509.Certificate:
        """The certificate of the CA that signs."""
        return parse_pem(self.contents[CA_PEM], str(self.path / CA_PEM))[0]

    def fit(self, cas: Sequence[str]) -> bool:
        """Whether the keys are those of a backup that records these CAs."""
        recorded = [parse_pem(ca.encode(), "the backup")[0] for ca in cas if ca]
        return not recorded or self.certificate in recorded

    def succeed(self, cas: Sequence[x509.Certificate]) -> bool:
        """Whether one of these CAs has certified the CA of the keys as its successor."""
        if CROSS_PEM not in self.contents:
            return False
        cross = parse_pem(self.contents[CROSS_PEM], str(self.path / CROSS_PEM))[0]
        for ca in cas:
            with contextlib.suppress(ValueError, InvalidSignature):
                cross.verify_directly_issued_by(ca)
                return True
        return False

    def open(self, ca: CaConfig, *, needs_passphrase: bool = True) -> Authority | None:
        """Decrypt the keys, and check that they belong together.

        Without `needs_passphrase`, the result is None if the keys are sealed and no passphrase is
        configured. It may be a credential that systemd gives only to the server.

        Raises:
            IdentityError: a key is damaged or does not fit, or the passphrase is wrong or missing.
        """
        is_locked = any(is_sealed(self.contents[name]) for name in (CA_KEY, TOKEN_KEY))
        passphrase = read_passphrase(ca) if is_locked else None
        if is_locked and passphrase is None and not needs_passphrase:
            return None
        return Authority.from_contents(self.contents, self.path, passphrase=passphrase)

    def install(self, folder: Path) -> None:
        """Write the files into a server's CA folder."""
        files.make_private_dir(folder)
        for name, content in self.contents.items():
            files.write_private(folder / name, content)
