"""Written by tools/gen_keys.py from the models. Do not edit."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any, Literal, Required, TypedDict

from pydantic import BaseModel


class RaftKeywords(TypedDict, total=False):
    """The keywords of `Raft`."""

    mode: Literal["raft"]
    node_id: Required[int]
    peers: Required[Sequence[Any]]
    raft_bind: str | None
    election_timeout: int | str | timedelta | None


class StaticKeywords(TypedDict, total=False):
    """The keywords of `Static`."""

    mode: Literal["static"]
    node_id: Required[int]
    peers: Required[Sequence[Any]]
    heartbeat_interval: int | str | timedelta
    failure_threshold: int | str | timedelta
    act_with: int | Literal["majority"]


class StaticPeerKeywords(TypedDict, total=False):
    """The keywords of `StaticPeer`."""

    id: Required[int]
    api_addr: Required[str]
    os: str
    labels: Mapping[str, str]


class WorkerTierServerKeywords(TypedDict, total=False):
    """The keywords of `WorkerTierServer`."""

    mode: Literal["worker-tier"]
    role: str
    heartbeat_min_ttl: int | str | timedelta
    heartbeat_max_ttl: int | str | timedelta
    heartbeat_grace: int | str | timedelta
    max_heartbeats_per_second: int
    failover_heartbeat_ttl: int | str | timedelta
    labels: Mapping[str, str]
    node_id: Required[int]
    peers: Required[Sequence[Any]]
    raft_bind: str | None
    election_timeout: int | str | timedelta | None
    worker_grpc_addr: str
    worker_advertise: str | None
    worker_limits: Mapping[str, Any] | BaseModel
    token_max_ttl: int | str | timedelta
    node_retention: int | str | timedelta
    renewal_grace: int | str | timedelta
    worker_ca_dir: str | Path


class WorkerTierWorkerKeywords(TypedDict, total=False):
    """The keywords of `WorkerTierWorker`."""

    mode: Literal["worker-tier"]
    role: str
    heartbeat_min_ttl: int | str | timedelta
    heartbeat_max_ttl: int | str | timedelta
    heartbeat_grace: int | str | timedelta
    max_heartbeats_per_second: int
    failover_heartbeat_ttl: int | str | timedelta
    labels: Mapping[str, str]
    servers: Required[Sequence[str]]
    token_file: str | Path | None
    identity_dir: str | Path


class WorkerTierKeywords(TypedDict, total=False):
    """The keywords of `WorkerTier`."""

    mode: Literal["worker-tier"]
    role: Required[str]
    heartbeat_min_ttl: int | str | timedelta
    heartbeat_max_ttl: int | str | timedelta
    heartbeat_grace: int | str | timedelta
    max_heartbeats_per_second: int
    failover_heartbeat_ttl: int | str | timedelta
    labels: Mapping[str, str]
    node_id: int
    peers: Sequence[Any]
    raft_bind: str | None
    election_timeout: int | str | timedelta | None
    worker_grpc_addr: str
    worker_advertise: str | None
    worker_limits: Mapping[str, Any] | BaseModel
    token_max_ttl: int | str | timedelta
    node_retention: int | str | timedelta
    renewal_grace: int | str | timedelta
    worker_ca_dir: str | Path
    servers: Sequence[str]
    token_file: str | Path | None
    identity_dir: str | Path
