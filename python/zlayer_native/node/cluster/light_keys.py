"""The keys of a server that may never need its CA.

Loading the package `cryptography` costs as much as the rest of such a server's start. So a start
that has checked the files leaves a record, and later starts only compare the files with that.
"""

import contextlib
import hashlib
import json
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.identity import authority_files as stored
from zlayer_native.identity.passphrase import read_passphrase
from zlayer_native.identity.port_keys import PortKeys
from zlayer_native.node.cluster.server_runtime import open_authority, use_cluster_clock
from zlayer_native.system.files import private_files as files
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.identity.authority import Authority
lazy from zlayer_native.identity.server_certificates import ServerCertificates
lazy from zlayer_native.node.config.default_config import DefaultConfig

_RECORD = "run/checked-keys.json"
#: Name of the server's key pair among the contents of the files.
_KEY_PAIR = "server"


class LightKeys:
    """The keys of a single server, whose CA is loaded at its first use. Thread-safe.

    Attributes:
        port_keys: what the core starts with.
    """

    def __init__(self, port_keys: PortKeys, load: Callable[[], ServerCertificates]) -> None:
        self.port_keys = port_keys
        self._load = load
        self._certificates: ServerCertificates | None = None
        self._lock = threading.Lock()

    @classmethod
    async def open(cls, config: DefaultConfig, node_id: int) -> LightKeys:
        """Open the keys of a data folder, or create them; raises as `open_authority`."""
        folder, record = config.data_dir / "cluster", config.data_dir / _RECORD
        is_plaintext = read_passphrase(config.ca) is None
        if is_plaintext and (contents := _checked(folder, node_id, record)):
            return cls._of_contents(contents, folder, node_id)
        certificates = ServerCertificates(
            await open_authority(folder, 1, config.ca), folder, node_id
        )
        pair = certificates.server()
        if is_plaintext:
            with contextlib.suppress(IdentityError):  # A full disk must not prevent the start.
                valid = [pair.not_before.timestamp(), pair.renew_at.timestamp()]
                checked = {"sha256": _digest(_read(folder, node_id)), "valid": valid}
                files.write_private(record, json.dumps(checked).encode())
        return cls(certificates.port_keys(), lambda: certificates)

    @classmethod
    def _of_contents(cls, contents: Mapping[str, bytes], folder: Path, node_id: int) -> LightKeys:
        def load() -> ServerCertificates:
            return ServerCertificates(Authority.from_contents(contents, folder), folder, node_id)

        cluster_id = stored.parse_cluster_id(contents[stored.CLUSTER], folder / stored.CLUSTER)
        key, begin, rest = contents[_KEY_PAIR].partition(stored.CERTIFICATE_BEGIN)
        texts = (pem.decode() for pem in (begin + rest, key, contents[stored.CA_PEM]))
        return cls(PortKeys(cluster_id, *texts), load)

    def certificates(self, core: Server) -> ServerCertificates:
        """Return the server's certificates and its CA, which signs by the clock of `core`."""
        with self._lock:
            if self._certificates is None:
                self._certificates = self._load()
                use_cluster_clock(core, self._certificates.authority)
            return self._certificates


def _checked(folder: Path, node_id: int, record: Path) -> dict[str, bytes] | None:
    """Return the files' contents, if they were checked, and the certificate needs no renewal."""
    with contextlib.suppress(IdentityError, ValueError, KeyError, TypeError):
        checked, contents = json.loads(files.read_private(record)), _read(folder, node_id)
        not_before, renew_at = checked["valid"]
        if checked["sha256"] == _digest(contents) and not_before <= time.time() < renew_at:
            return contents
    return None


def _read(folder: Path, node_id: int) -> dict[str, bytes]:
    key_pair = stored.key_pair_path(folder, "server", node_id)
    return stored.read_authority_files(folder) | {_KEY_PAIR: files.read_private(key_pair)}


def _digest(contents: Mapping[str, bytes]) -> str:
    return hashlib.sha256(b"\0".join(contents.values())).hexdigest()
