"""The names of one daemon's network resources. Several daemons may share a machine."""

import binascii
import os
from pathlib import Path

#: The prefix of all our namespaces, tables and links on the host.
PREFIX = "zlayer-"
#: The name by which a replica in a network reaches its node.
NODE_NAME = "host.docker.internal"
#: The address of each replica's DNS resolver, as under Docker.
RESOLVER_ADDRESS = "127.0.0.11"
#: The name of the interface that connects the hub (the node's router namespace) to the host.
UPLINK = "host"
#: The name prefix of the interfaces that connect the hub to replicas.
REPLICA_LINK = "r"

_NAMESPACES = Path("/run/netns")


class Places:
    """Names and paths of one daemon's network resources, none of which survives a reboot."""

    def __init__(self, guard_folder: Path) -> None:
        suffix = f"{binascii.crc32(os.fsencode(guard_folder.absolute())) >> 4:07x}"
        #: The name of the hub's namespace, and of the link and the table on the host.
        self.name = PREFIX + suffix
        self.tunnel = f"zlwg-{suffix}"
        self.hub = _NAMESPACES / self.name
        self.folder = Path("/run/zlayer-network", suffix)
        #: What `replica_etc` is to later replicas, for all those that 0.4.0 started.
        self.etc = self.folder / "etc"
        self.resolver_file = self.etc / "resolv.conf"

    def are_in_use(self) -> bool:
        """Return whether any resource exists. The folder is created first and removed last."""
        return os.access(self.folder, os.F_OK)

    def namespace(self, fence: int) -> Path:
        """Return the path of a replica's namespace."""
        return _NAMESPACES / f"{self.name}-{fence}"

    def hosts_file(self, fence: int) -> Path:
        """Return the file that is a replica's /etc/hosts."""
        return self.folder / f"{fence}.hosts"

    def names_folder(self, fence: int) -> Path:
        """Return the folder that a replica's resolver is confined to."""
        return self.folder / f"{fence}.names"

    def replica_etc(self, fence: int) -> Path:
        """Return the folder of a replica's resolv.conf, which a sandbox sees on top of /etc."""
        return self.names_folder(fence) / "etc"

    def fences(self) -> set[int]:
        """Return the fences of the replicas that have a namespace."""
        ends = (path.name.rpartition("-")[2] for path in _NAMESPACES.glob(f"{self.name}-*"))
        return {int(end) for end in ends if end.isdecimal()}
