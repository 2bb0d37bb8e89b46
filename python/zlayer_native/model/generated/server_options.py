"""Start options of a server.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import NotRequired, TypedDict


class TtlOptions(TypedDict):
    """
    Bounds of the TTL. All durations in whole seconds.

    The fields are public, so a value can violate the rules of [`AdaptiveTtlConfig::new`].
    Even then no method panics, and the TTL is never 0.
    """

    min_ttl_secs: NotRequired[int]
    max_ttl_secs: NotRequired[int]
    grace_secs: NotRequired[int]
    max_heartbeats_per_second: NotRequired[int]
    failover_ttl_secs: NotRequired[int]


class ServerLimits(TypedDict):
    """Limits of the worker port, which protect it against floods and misbehaving peers."""

    threads: NotRequired[int]
    """Threads that serve connections. Default 2."""
    handshakes_max: NotRequired[int]
    """
    Connections that have not sent a whole `ClientHello` yet, both names together; as many
    again may have sent one and not finished TLS. One more closes the oldest. Default 1,024: a
    silent one costs some KiB.
    """
    handshakes_per_source_max: NotRequired[int]
    """
    The same for one source, so that one can't starve the others: an IPv4 address, or the /64
    of an IPv6 address. Default 256. Sources with that many finished connections share twice
    `handshakes_max` instead.
    """
    first_byte_timeout_ms: NotRequired[int]
    """From accept to the first byte, milliseconds. Default 1 s."""
    handshake_timeout_ms: NotRequired[int]
    """From accept to the end of the handshake, milliseconds. Default 5 s."""
    hello_bytes_max: NotRequired[int]
    """Bytes of a `ClientHello` with its record headers. Default 16 KiB."""
    first_request_timeout_ms: NotRequired[int]
    """From the handshake to the first request, milliseconds. Default 5 s."""
    connections_max: NotRequired[int]
    """Worker connections in all. Default 20,000: 10,000 workers that all reconnect at once."""
    connections_per_source_max: NotRequired[int]
    """Worker connections of one source address. Default 16,000: a fleet behind one NAT."""
    connections_per_node_max: NotRequired[int]
    """Connections of one node; one more closes the oldest. Default 4."""
    connections_per_client_max: NotRequired[int]
    """
    Connections of one client, whose processes share its identity; one more closes the oldest.
    Default 256.
    """
    connection_age_ms: NotRequired[int]
    """Age at which a worker is asked to connect again, milliseconds, ± 10 %. Default 1 h."""
    streams_max: NotRequired[int]
    """Concurrent requests on a connection. Default 128; each open watch counts as one."""
    message_bytes_max: NotRequired[int]
    """Bytes of one message. Default 256 KiB."""
    header_list_bytes_max: NotRequired[int]
    """Bytes of a request's headers. Default 16 KiB."""
    beats_per_second_per_worker: NotRequired[int]
    """
    Reports a second of one node, with a burst of four seconds' worth; 0 sets no limit.
    Default 10.
    """
    bytes_per_second_per_worker: NotRequired[int]
    """
    Bytes a second of one connection, with a burst of sixteen seconds' worth; 0 sets no limit.
    Default 64 KiB.
    """
    bytes_per_second_with_grants: NotRequired[int]
    """The same for a worker or client that has grants. Default 16 MiB."""
    tcp_user_timeout_ms: NotRequired[int]
    """Time after which a silent host's connection is given up, milliseconds. Default 9 s."""
    splices_max: NotRequired[int]
    """
    Join connections at once, and as many again from sources that have a worker connection.
    One more closes the oldest. Default 256.
    """
    splices_per_source_max: NotRequired[int]
    """The same for one source. Default 64."""
    splices_per_second_per_source: NotRequired[int]
    """New join connections a second from one source address. Default 50."""
    splices_per_second: NotRequired[int]
    """New join connections a second in all. Default 500."""
    splice_bytes_max: NotRequired[int]
    """Bytes of a join connection in each direction. Default 64 KiB."""
    splice_idle_ms: NotRequired[int]
    """Silence after which a join connection is closed, milliseconds. Default 10 s."""
    splice_total_ms: NotRequired[int]
    """Life of a join connection, milliseconds. Default 30 s."""
    commands_max: NotRequired[int]
    """Commands that wait for their answer. Default 4096."""


class ArtifactOptions(TypedDict):
    """Limits of the artifacts that a server stores."""

    bytes_max: NotRequired[int]
    """Size of the largest artifact that is accepted, bytes. Default 2 GiB."""
    keep_unused_ms: NotRequired[int]
    """
    Time until an artifact that no kept version names is deleted, milliseconds. Default one
    hour.
    """
    outputs_bytes_max: NotRequired[int]
    """Size of all outputs of one job's kept runs, bytes. Default 20 GiB."""


class MemberOptions(TypedDict):
    """Id and addresses of a server."""

    id: int
    """Server id, from 1 to 999."""
    raft_addr: str
    """`host:port` that the other servers connect to."""
    api_addr: NotRequired[str]
    """`host:port` of its HTTP API."""


class StaticPeerOptions(TypedDict):
    """A node of a cluster without a vote."""

    id: int
    """The node's id, 1..=999."""
    api_addr: str
    """`host:port` at which the others probe it."""
    labels: dict[str, str]
    """Labels of the node, for placement."""


class RaftOptions(TypedDict):
    """Options of the consensus between servers."""

    listen: str
    """`host:port` of the port for the other servers; port 0 takes a free one."""
    advertise: NotRequired[str]
    """`host:port` at which the others reach it. Default: `listen`."""
    api_addr: NotRequired[str]
    """`host:port` of this server's HTTP API, for clients that another server redirects to it."""
    worker_addr: NotRequired[str]
    """
    `host:port` at which workers reach this server; port 0 means the worker port's own. The
    servers announce it to their workers. If empty, it is not announced.
    """
    worker_fallback_addr: NotRequired[str]
    """
    Another address of the worker port, in the same form, which is announced too; may be
    empty.
    """
    members: NotRequired[list[MemberOptions]]
    """
    All servers that form the cluster, this one included, the same list on each: the one with
    the lowest id forms it once all are up. Empty: the server waits until it is added, or
    until a call forms a cluster. Once the server is a member, the others are also dialled at
    these addresses: that is how servers find each other that all moved.
    """
    heartbeat_ms: NotRequired[int]
    """
    Timeout of the leader's heartbeats, milliseconds; 0 takes the engine's default. An
    election begins after 5.5 to 7 times as long without one. They are sent at least every 100
    ms.
    """


class StaticOptions(TypedDict):
    """Options of a cluster without a vote, whose nodes probe each other."""

    listen: str
    """`host:port` of the port for the other nodes."""
    name: str
    """Name of this node, for display."""
    peers: list[StaticPeerOptions]
    """All nodes, this one included."""
    peers_hash: str
    """
    Hash of what the configuration says of all nodes. It tells the nodes that a change of the
    list is in progress.
    """
    interval_ms: int
    """Time between two probes of a node, milliseconds."""
    threshold_ms: int
    """Time without a good answer after which a node has failed, milliseconds."""
    act_with: int
    """Nodes that have to be alive for the leader to act, itself included; 1 always acts."""
    api_socket: NotRequired[str | None]
    """
    Path of the Unix datagram socket that is handed the connections for the HTTP API; none
    where the port is not shared.
    """
    secret_hash: NotRequired[str]
    """SHA-256 of this machine's admin secret at the start, hex; empty for none."""


class ServerOptions(TypedDict):
    """Options of a `ServerNode`."""

    cluster_id: str
    """
    Trust domain of every certificate, and part of both server names. A DNS label of
    `[a-z0-9-]`.
    """
    node_id: int
    """This server's id, 1..=999."""
    listen: str
    """`host:port` of the worker port; port 0 takes a free one."""
    join_socket: str
    """Unix socket of the Enrollment service."""
    control_dir: str
    """Directory of the control log."""
    certificate_pem: str
    """Server certificate chain, leaf first."""
    key_pem: str
    """Its private key."""
    ca_pem: str
    """Certificates that worker certificates must be signed by; two during a rotation."""
    ttl: TtlOptions
    """TTL and grace of leases, by the size of the fleet."""
    limits: NotRequired[ServerLimits]
    """Limits of the port."""
    raft: NotRequired[RaftOptions | None]
    """Consensus with other servers. Absent: this server is the only one."""
    static_cluster: NotRequired[StaticOptions | None]
    """The other nodes of a cluster without a vote. Excludes `raft`."""
    artifacts: NotRequired[ArtifactOptions]
    """
    Limits of the artifacts, which are stored in `artifacts` next to the control log's
    directory.
    """
    dns: NotRequired[str | None]
    """
    `ip:port` at which it answers DNS queries for services, over UDP and TCP. Absent: it
    answers none.
    """
    name: NotRequired[str]
    """Name of this server, for display. Empty keeps the recorded one."""
    commit: NotRequired[str]
    """Commit that this server's software was built from; empty if it is not known."""
    node_retention_ms: NotRequired[int]
    """Time after which the leader removes a worker that is gone, milliseconds; 0 for never."""
    feature_level_max: NotRequired[int]
    """
    Highest feature level that the server supports, for tests of servers of several versions.
    Default: that of this version.
    """
