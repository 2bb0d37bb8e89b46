"""What is prepared for a replica before it starts, and the providers that add to it."""

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import NamedTuple, Protocol

from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas.account import Account, Ids

#: Providers pass the addresses of the services that a container needs under this key, as a JSON
#: object by host name. The key can't be the name of a real environment variable.
HOSTS = "=hosts"


class Origin(NamedTuple):
    """The folder in the cache from which a replica's copy of its artifact was made."""

    folder: Path
    #: Whether a build or an installation has made it, so that it belongs to the replica's account.
    is_built: bool


class Additions(NamedTuple):
    """The folders, variables and account that a replica gets in addition to its declaration.

    Attributes:
        folder: its copy of the unpacked artifact.
        environment: the virtual environment with its requirements.
        variables: variables from providers; they override the service's `env`.
        packages: its copy of the artifact's own installed packages, with `bin` and `lib`.
        warnings: warnings from its installation.
        account: the account that it runs as, with its container, if any.
        host_paths: its `workdir` and its volumes' paths, with links resolved.
        anchors: for each of those paths, the folder from which its account must reach it.
        first_data: for new volumes by name, the copies that were seeded from its image.
        private_address: its address in its networks.
        hostname: its host name, unless it keeps the node's.
        origin: where `folder` was copied from.
    """

    folder: Path | None = None
    environment: Path | None = None
    variables: Mapping[str, str] = {}
    packages: Path | None = None
    warnings: Sequence[str] = ()
    account: Account | None = None
    host_paths: Mapping[str, str] = {}
    first_data: Mapping[str, Path] = {}
    anchors: Mapping[str, str] = {}
    private_address: str | None = None
    hostname: str | None = None
    origin: Origin | None = None


NOTHING = Additions()


class Provider(Protocol):
    """Gives replicas variables and files of their own, after the fetch and the installation."""

    def wants(self, replica: NewReplica) -> bool:
        """Return whether the replica's service needs this provider."""

    async def provide(self, replica: NewReplica, ids: Ids | None) -> Mapping[str, str]:
        """Write the replica's files, and return its variables. May be called again.

        Args:
            replica: the assignment.
            ids: the user that it runs as; None for this process's own.

        Raises:
            CannotStart: the replica can't start; with `is_early`, the call is retried.
            OSError: a fault of the node; the call is retried.
        """

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Remove the files of all replicas except these. The runner calls this after each step."""

    async def close(self) -> None:
        """Wait a limited time for the removals that `keep_only` has started."""
