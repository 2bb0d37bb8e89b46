"""Keeps the name files and the resolvers of a node's replicas up to date. All calls block."""

import time
from collections.abc import Callable, Mapping
from pathlib import Path

from zlayer_native.replicas.network import name_files, resolver
from zlayer_native.replicas.network.name_files import NameFiles
from zlayer_native.replicas.network.places import Places
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.state_files import replace_file
from zlayer_native.system.log import get_logger
lazy from zlayer_native.model.generated.network_map import LocalReplica

#: Seconds until a resolver that could not start is tried again.
_RETRY_SECS = 30.0
#: Marks a running replica that has no host name of its own, because 0.4.0 started it. It keeps its
#: node's host name, and its service's name leads to the service's address.
_NODES_HOSTNAME = "legacy"

_log = get_logger(__name__)


class Names:
    """Name resolution for the replicas of one hub."""

    def __init__(self, places: Places) -> None:
        self._places = places
        self._replicas: dict[int, _ReplicaNames] = {}

    def update(self, replica: LocalReplica, files: NameFiles, needed: Mapping[str, str]) -> None:
        """Write the files of a replica whose namespace exists, and keep its resolver running.

        `needed` has the addresses of the services that it needs outside its networks.
        """
        fence = replica["fence"]
        # After an error the entry stays removed, so that the next call writes all files again.
        names = self._replicas.pop(fence, None)
        names = names or _ReplicaNames(self._places, fence, files.hostname(replica))
        names.update(replica, files, needed)
        self._replicas[fence] = names

    def remove(self, fence: int) -> None:
        """Stop a replica's resolver, and delete its files."""
        self._replicas.pop(fence, None)
        self._places.hosts_file(fence).unlink(missing_ok=True)
        if presence.exists(folder := self._places.names_folder(fence)):
            resolver.stop(folder)
            delete_tree(folder)


class _ReplicaNames:
    """One replica's files and resolver. An earlier daemon may have created them."""

    def __init__(self, places: Places, fence: int, hostname: str) -> None:
        folder, etc = places.names_folder(fence), places.replica_etc(fence)
        self._folder, self._namespace = folder, places.namespace(fence)
        self._hosts, self._resolv_conf = places.hosts_file(fence), etc / "resolv.conf"
        self._names, self._upstreams = folder / "names", folder / "upstreams"
        if not presence.exists(etc / "hosts"):
            for path in (folder, etc):
                path.mkdir(exist_ok=True)
                path.chmod(0o755)
            if presence.exists(self._hosts):
                (folder / _NODES_HOSTNAME).touch()
            name_files.rewrite(etc / "hostname", f"{hostname}\n")
            (etc / "hosts").touch()  # A mount point.
        self._has_nodes_hostname = presence.exists(folder / _NODES_HOSTNAME)
        self._first_hostname = (etc / "hostname").read_text().strip()
        #: The hash of each file's text. Every start on the node waits for all replicas' updates.
        self._written: dict[Path, int] = {}
        #: When to try again to start the resolver; 0 unless it has failed.
        self._retry_at = 0.0

    def update(self, replica: LocalReplica, files: NameFiles, needed: Mapping[str, str]) -> None:
        if self._has_nodes_hostname:
            replica = {"fence": replica["fence"], "address": replica["address"]}
        elif files.hostname(replica) != self._first_hostname:
            # A running replica keeps its host name.
            needed = {self._first_hostname: replica["address"], **needed}
        self._write(name_files.rewrite, self._hosts, files.hosts(replica, needed))
        self._write(_replace, self._names, files.resolver_names(replica, needed))
        self._write(_replace, self._upstreams, files.upstreams)
        settings = files.resolv_conf if self._keep_resolver() else files.direct_resolv_conf
        self._write(name_files.rewrite, self._resolv_conf, settings)

    def _write(self, write: Callable[[Path, str], None], file: Path, text: str) -> None:
        if self._written.get(file) != hash(text):
            write(file, text)
            self._written[file] = hash(text)

    def _keep_resolver(self) -> bool:
        """Start the resolver if necessary, and return whether it runs."""
        if time.monotonic() < self._retry_at:
            return False
        try:
            resolver.keep_running(self._folder, self._namespace)
        except OSError as error:
            if not self._retry_at:
                _log.warning("a replica has no DNS resolver, and uses /etc/hosts", why=str(error))
            self._retry_at = time.monotonic() + _RETRY_SECS
            return False
        self._retry_at = 0.0
        return True


def _replace(file: Path, text: str) -> None:
    """Replace a file atomically, with one that any user may read."""
    replace_file(file, text, 0o644)
