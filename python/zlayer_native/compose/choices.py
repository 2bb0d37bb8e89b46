"""What the user decides about an import, where the Compose file does not say."""

from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Choices:
    """The options of `zlayerd import` that change its output.

    Attributes:
        registry: the prefix of the images that Compose would build.
        shipped: the sources of mounts that are shipped even if they are writable.
        jobs: names of the services that run once.
        services: names of the services that keep running.
        outbound: names of the services that may connect anywhere, although Compose forbids it.
    """

    registry: str | None = None
    shipped: Collection[Path] = ()
    jobs: Collection[str] = ()
    services: Collection[str] = ()
    outbound: Collection[str] = ()
