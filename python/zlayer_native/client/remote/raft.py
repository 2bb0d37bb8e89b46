"""The servers of a cluster: its members, its leader, its feature level, and backups."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from zlayer_native._public import public
from zlayer_native.client.admin import backups
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.consistency import consistency_for
from zlayer_native.client.remote.group import Group, from_document
from zlayer_native.model import backup_frame
from zlayer_native.model.views.health import Verdict
from zlayer_native.system.log import get_logger
from zlayer_native.system.threads import in_thread
lazy from zlayer_native.client.generated import documents
lazy from zlayer_native.client.generated.documents import Member, NewServer, Successor


@public
@dataclass(frozen=True)
class ServerInfo:
    """A server of the cluster.

    Attributes:
        id: its id.
        name: its name; may be empty.
        role: `leader`, `voter` or `learner`; in mode `static`, `leader` or `node`.
        raft_addr: its address for other servers.
        api_addr: the address of its HTTP API.
        verdict: its health.
        lag: number of log entries that it lacks; None if that is not known.
        version: the version that it runs; empty if that is not known.
    """

    id: int
    name: str
    role: str
    raft_addr: str
    api_addr: str
    verdict: Verdict
    lag: int | None = None
    version: str = ""


@public
@dataclass(frozen=True)
class FeatureLevel:
    """The feature level of a cluster, which decides whether an upgrade can be rolled back.

    Attributes:
        level: the active level.
        held: whether an operator keeps it from rising.
        supported: the levels that each server supports, by its id.
    """

    level: int
    held: bool
    supported: Mapping[int, range] = field(hash=False)


@public
@dataclass(frozen=True)
class Backup:
    """A backup that was saved.

    Attributes:
        path: its file.
        size_bytes: size of that file.
        volumes: the named volumes, as `PROJECT/NAME`. No backup holds their data: save each with
            `volumes.export`.
        notes: remarks for people, such as that artifacts were left out.
    """

    path: Path
    size_bytes: int
    volumes: tuple[str, ...]
    notes: tuple[str, ...]


@public
class ClusterRaft(Group):
    """The servers of a cluster and its backups, as in `zlayerd raft`.

    A change of the members raises `MembershipChangeRefused` if it can't be made safely.
    """

    async def peers(self) -> Sequence[ServerInfo]:
        """Return the servers, as the leader reports them."""
        seen = await self._request(Api.servers_index)
        return [_server(item, seen.get("leader")) for item in seen["items"]]

    async def add(
        self, server_id: int, *, raft_addr: str, api_addr: str, learner: bool = False
    ) -> None:
        """Add a running server that has this cluster's CA, to a cluster in mode `raft`.

        A `learner` gets the log, but does not vote.
        """
        body: NewServer = {
            "id": server_id,
            "raft_addr": raft_addr,
            "api_addr": api_addr,
            "learner": learner,
        }
        await self._request(Api.servers_add, body)

    async def remove(
        self, server_id: int, *, even_without_quorum: bool = False, abandon_volumes: bool = False
    ) -> None:
        """Remove a server permanently; its id is never used again.

        Args:
            server_id: its id.
            even_without_quorum: also if too few reachable servers remain for a quorum.
            abandon_volumes: also if its node has named volumes, whose slots then wait.
        """
        await self._request(
            Api.servers_remove,
            int(server_id),
            even_without_quorum=even_without_quorum,
            abandon_volumes=abandon_volumes,
        )

    async def transfer_leadership(self, to: int | None = None) -> int:
        """Make another server the leader, by default the most up-to-date voter; return its id."""
        successor: Successor = {} if to is None else {"to": to}
        return (await self._request(Api.servers_transfer, successor))["leader"]

    async def feature_level(self) -> FeatureLevel:
        """Return the active feature level, and the levels that each server supports."""
        levels = await self._read_latest(
            lambda api, fresh: api.servers_feature_level(consistency=consistency_for(fresh))
        )
        return _level(levels)

    async def hold_feature_level(self) -> FeatureLevel:
        """Keep the feature level from rising, so that an upgrade can be rolled back."""
        return _level(await self._request(Api.servers_hold_feature_level, {"held": True}))

    async def release_feature_level(self) -> FeatureLevel:
        """Let the feature level rise to the highest that all servers support."""
        return _level(await self._request(Api.servers_hold_feature_level, {"held": False}))

    async def save_snapshot(
        self, path: str | os.PathLike[str], *, artifacts: str | os.PathLike[str] | None = None
    ) -> Backup:
        """Save a backup of all projects to a new file. It needs the scope `admin`.

        A download that breaks off leaves no file. What the backup lacks is logged as a warning.

        Args:
            path: the file; it gets the mode 0600.
            artifacts: also save artifacts and outputs in this folder; backups can share one.

        Raises:
            ConfigError: the file exists, or can't be written.
            CoreError: the file's checksum does not match.
        """
        file = Path(path)
        folder = None if artifacts is None else Path(artifacts)
        backups.check_new(file)
        listed = (await self._request(Api.volumes_index))["items"]
        volumes = tuple(f"{item['project']}/{item['name']}" for item in listed)
        notes: list[str] = []
        size = await self._request(backups.download, file, folder, notes.append)
        await in_thread(lambda: backup_frame.read_header(file))
        lacks = [] if folder else [*notes]
        if volumes:
            lacks.append(f"the backup does not contain the data of {len(volumes)} named volumes")
        for text in lacks:
            get_logger("zlayer_native.cluster.backups").warning(text)
        return Backup(file, size, volumes, tuple(dict.fromkeys([*notes, *lacks])))


def _server(item: Member, leader: int | None) -> ServerInfo:
    role = "leader" if item["id"] == leader else item["role"]
    return from_document(ServerInfo, {**item, "role": role, "verdict": Verdict.of(item)})


def _level(levels: documents.FeatureLevel) -> FeatureLevel:
    supported = {
        server["id"]: range(server["min"], server["max"] + 1) for server in levels["servers"]
    }
    return FeatureLevel(levels["level"], levels["held"], supported)
