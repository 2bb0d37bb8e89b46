"""The Rust core, as Python sees it. Import it through `zlayer_native._bridge` only.

Every class is a frozen handle; every call that may take longer than some microseconds releases the
GIL. JSON documents cross as `bytes`. Errors are the classes of `zlayer_native.errors`.
`make bridge` copies the docstrings of the public classes from the Rust source: edit them there.
"""

from collections.abc import Buffer, Iterable, Sequence
from datetime import timedelta
from os import PathLike
from pathlib import Path
from typing import Self, final

from zlayer_native.model.values import KeyValue

__all__ = [
    "AdaptiveTtlConfig",
    "ArtifactFetch",
    "ClusterClient",
    "DirectReads",
    "ExpectedResponse",
    "ExpiredLease",
    "LeaseTable",
    "RaftLog",
    "RaftLogRepair",
    "Selector",
    "ServerNode",
    "WorkerSession",
    "advice_in",
    "backup_header",
    "backup_secrets",
    "backup_trust",
    "backup_work",
    "bridge_schemas",
    "drain_logs",
    "feature_levels",
    "fencing_deadlines",
    "grants_allow",
    "guard_fields",
    "inherited_sockets",
    "inspect_backup",
    "is_optimised",
    "limits",
    "log_test_event",
    "memfd_create",
    "pidfd_open",
    "recover_alone",
    "restore_backup",
    "resume_backup",
    "run_load",
    "schedule_instants",
    "spec_keys",
    "start_logs",
    "stopped_members",
    "version",
]

def bridge_schemas() -> str:
    """Return the JSON schemas that `make bridge` reads. Only a development build has this."""

def memfd_create(name: str) -> int:
    """Return the descriptor of a new file in memory. Child processes do not inherit it."""

def pidfd_open(pid: int) -> int:
    """Return a descriptor that refers to a process."""

def version() -> str:
    """Return the version of the core, equal to the package's."""

def is_optimised() -> bool:
    """Return whether the core was built with optimisation; False for the development build."""

def feature_levels() -> tuple[int, int]:
    """Return the lowest and the highest feature level at which this version serves."""

def limits() -> list[tuple[str, int]]:
    """Return the limits that every way into the cluster goes by, with their names."""

def grants_allow(grants: Sequence[str], needed: str) -> bool:
    """Return whether one of these grants covers what an operation needs, such as `kv:r:app/a`.

    Raises:
        CoreError: one of the texts is no grant.
    """

def spec_keys() -> str:
    """Return a job's spec with every default, and the limits of its numbers, as JSON."""

def guard_fields(spec_json: str, ports: list[int], run: int | None, version: int) -> str:
    """Return the guard's fields for a spec, as JSON."""

def fencing_deadlines(
    stop_on_worker_after_ms: int | None,
    lost_after_ms: int,
    stop_timeout_ms: int,
    is_singleton: bool,
) -> tuple[int, int] | None:
    """Return when a replica gets its stop signal and is killed, in ms after its lease has ended."""

def advice_in(message: str) -> str:
    """Return the advice that an error message has, as a JSON list."""

def schedule_instants(cron: str, zone: str, after_ms: int, count: int) -> list[int]:
    """Return the next instants of a cron line in a zone, in Unix milliseconds; at most 10,000.

    Raises:
        ValueError: the line or the zone is wrong; the message says how.
    """

def start_logs(filter: str) -> int:
    """Collect the core's log from now on, or change what is collected; return a descriptor.

    Args:
        filter: `level` and `target=level`, separated by commas; the level `off` collects nothing.

    Returns:
        The descriptor, which is readable while `drain_logs` has something.

    Raises:
        ValueError: the filter can't be read.
    """

def drain_logs(max: int) -> tuple[list[tuple[float, int, str, str, list[tuple[str, str]]]], int]:
    """Return the oldest collected events, at most `max`, and how many were dropped before.

    An event is seconds since 1970, a level of `logging`, target, message, and fields.
    """

def log_test_event(message: str, value: int) -> None:
    """Log at info from Rust, for tests; the target is `zlayer_net::test`."""

@final
class Selector:
    """Test of labels, such as `gpu=a100,zone in (eu-1,eu-2),!spot`; an empty one selects all.

    `str()` gives its one normal spelling.
    """

    def __new__(cls, text: str) -> Selector:
        """Read a selector.

        Raises:
            ConfigError: it is none; the message names the place and what belongs there.
        """
    def matches(self, labels: dict[str, str]) -> bool:
        """Whether these labels meet every requirement."""
    def __eq__(self, other: object, /) -> bool: ...
    def __hash__(self) -> int: ...
    def __getnewargs__(self) -> tuple[str]: ...

@final
class AdaptiveTtlConfig:
    """The heartbeat TTL as a function of the number of workers.

    Each duration is a whole number of seconds, or a `timedelta`.

    Args:
        min_ttl_secs: the shortest TTL; at least 1.
        max_ttl_secs: the longest TTL; not below the shortest.
        grace_secs: how long a lease outlasts the TTL.
        max_heartbeats_per_second: the rate of the whole fleet; 0 selects the longest TTL.
        failover_ttl_secs: the minimum time that a new leader waits for a disconnected worker.

    Raises:
        ConfigError: the limits contradict each other.
    """

    def __new__(
        cls,
        min_ttl_secs: int | timedelta = 10,
        max_ttl_secs: int | timedelta = 600,
        grace_secs: int | timedelta = 10,
        max_heartbeats_per_second: int = 50,
        failover_ttl_secs: int | timedelta = 300,
    ) -> AdaptiveTtlConfig: ...
    @property
    def min_ttl_secs(self) -> int:
        """The shortest TTL, in seconds."""
    @property
    def max_ttl_secs(self) -> int:
        """The longest TTL, in seconds."""
    @property
    def grace_secs(self) -> int:
        """How long a lease outlasts the TTL, in seconds."""
    @property
    def max_heartbeats_per_second(self) -> int:
        """The heartbeat rate of the whole fleet above which the TTL grows."""
    @property
    def failover_ttl_secs(self) -> int:
        """The minimum time that a new leader waits for a disconnected worker, in seconds."""
    def compute_ttl(self, n_workers: int) -> int:
        """Return the TTL in seconds for a fleet of this size.

        It is `ceil(n_workers / max_heartbeats_per_second)`, within the shortest and longest TTL.
        """
    def __eq__(self, other: object, /) -> bool: ...
    def __hash__(self) -> int: ...
    def __reduce__(self) -> tuple[type[AdaptiveTtlConfig], tuple[int, int, int, int, int]]: ...

@final
class ExpiredLease:
    """A lease that `LeaseTable.expire` has ended."""

    @property
    def handle(self) -> int:
        """The lease's handle, which is now stale."""
    @property
    def deadline_ms(self) -> int:
        """When the lease was due."""
    @property
    def overdue_ms(self) -> int:
        """How long after its deadline the lease was expired."""
    def __eq__(self, other: object, /) -> bool: ...
    def __hash__(self) -> int: ...

@final
class LeaseTable:
    """A table of leases with O(1) renewal and an exact expiry order. Threads can share it.

    The table reads no clock: `now_ms` is the time of a monotonic clock, in milliseconds. A duration
    is a number of milliseconds, or a `timedelta`. A handle is an `int` below 2**63. Each table
    starts at a random generation, so the handles of other tables and earlier runs are stale.

    Args:
        capacity_max: the maximum number of leases. Memory is allocated as leases are granted.
    """

    def __new__(cls, capacity_max: int = 1_000_000) -> LeaseTable: ...
    def grant(self, *, now_ms: int, window_ms: int | timedelta) -> int:
        """Grant a lease until `now_ms + window_ms`, and return its handle.

        Raises:
            LeaseTableFull: the table has `capacity_max` leases.
        """
    def grant_many(self, count: int, *, now_ms: int, window_ms: int | timedelta) -> bytes:
        """Grant `count` leases, and return their handles packed for `array("Q", handles)`.

        Raises:
            LeaseTableFull: not all of them fit, so none was granted.
        """
    def renew(self, handle: int, *, now_ms: int, window_ms: int | timedelta) -> int:
        """Extend a lease to at least `now_ms + window_ms`, and return its deadline.

        Raises:
            StaleLease: the lease has expired or was revoked.
        """
    def renew_many(self, handles: Buffer, *, now_ms: int, window_ms: int | timedelta) -> list[int]:
        """Renew many leases without holding the GIL, and return the handles that are stale.

        `handles` is a buffer of 64-bit integers, such as an `array("Q")`, a NumPy array, or the
        result of `grant_many`.
        """
    def revoke(self, handle: int) -> None:
        """End a lease before its deadline.

        Raises:
            StaleLease: the lease has expired or was revoked.
        """
    def expire(self, *, now_ms: int, max: int = 1000) -> list[ExpiredLease]:
        """End and return at most `max` leases that are due, earliest deadline first."""
    def expire_many(self, *, now_ms: int, max: int = 1000) -> bytes:
        """As `expire`, but return only the handles, packed as `grant_many` packs them."""
    def next_deadline_ms(self) -> int | None:
        """Return a time before which no lease is due; None if the table is empty or frozen."""
    def deadline_ms(self, handle: int) -> int | None:
        """Return a lease's deadline, or None if the handle is stale."""
    def shift_by(self, ms: int | timedelta) -> None:
        """Postpone every deadline by `ms`, for example after this process was paused."""
    def promote(
        self, *, now_ms: int, window_ms: int | timedelta, spread_ms: int | timedelta = 0
    ) -> None:
        """Give every lease at least a new window, and spread the deadlines over `spread_ms`."""
    def freeze(self, *, now_ms: int) -> None:
        """Stop the time of all leases until `thaw`. Grants and renewals still work."""
    def thaw(self, *, now_ms: int) -> None:
        """Resume expiry.

        Each lease has the time that it had left at `freeze`, or the window of a later renewal.
        """
    def stats(self) -> dict[str, int]:
        """Return the counters `live`, `granted`, `expired`, `revoked` and `rearmed`."""
    def __len__(self) -> int: ...

@final
class RaftLog:
    """A durable log of entries and a vote, in a folder: the servers' own log, without consensus.

    Every change is synced before its call returns. Calls release the GIL, and threads that append
    at the same time share a sync. Calls raise `RaftLogFailed` if the file system fails, `Closed`
    after `close`, and `ForkedProcess` in a forked child.

    Args:
        folder: the log's folder. If it is empty or missing, a new log is created.
        bytes_max: limit of all entries, which are also kept in memory. Each counts 20 bytes extra.
        read_only: read the log as it is now, without locking or changing it. It may be in use.

    Raises:
        RaftLogInUse: the log is already open for writing.
        NotARaftLog: the folder is a server's, or has other files and no log.
        RaftLogDamaged: stored entries are damaged or missing; see `repair`.
        RaftLogFailed: the folder can't be read or written.
    """

    def __new__(
        cls, folder: str | PathLike[str], *, bytes_max: int = 1073741824, read_only: bool = False
    ) -> RaftLog: ...
    def append(self, term: int, data: Buffer, *, index: int | None = None) -> int:
        """Append one entry, and return its index. Indices count from 1.

        Raises:
            RaftLogGap: `index` is given, and is not the next one.
            EntryTooLarge: the data is longer than 1 MiB.
            RaftLogFull: the log would exceed `bytes_max`.
            ValueError: the term is below that of the previous entry.
        """
    def append_many(
        self, entries: Iterable[Sequence[int | Buffer]], *, index: int | None = None
    ) -> int:
        """Append `(term, data)` pairs with one sync, and return the last index.

        All pairs are stored or none, even in a crash. Together they may take 32 MiB. `index` is
        that of the first pair. The errors are those of `append`.
        """
    def read(
        self, start: int | None = None, stop: int | None = None, *, max_bytes: int | None = None
    ) -> list[tuple[int, bytes]]:
        """Return the `(term, data)` pairs from index `start` up to, but not including, `stop`.

        Args:
            start: by default `first_index`.
            stop: by default the end of the log. It may lie beyond the end.
            max_bytes: limit of the data's total length. The first entry is always returned.

        Raises:
            RaftLogGap: `start` is below `first_index`.
        """
    def term_at(self, index: int) -> int:
        """Return the term of an entry from `first_index - 1` on. The term of index 0 is 0.

        Raises:
            RaftLogGap: there is no such entry.
        """
    def truncate_after(self, index: int) -> None:
        """Remove the entries after `index`.

        Raises:
            RaftLogGap: some of them were purged.
        """
    def purge_through(self, index: int, *, term: int | None = None) -> None:
        """Remove the entries up to and including `index`, and delete the files that this frees.

        If `term` is given, the index may lie beyond the end. The log then continues after it.

        Raises:
            RaftLogGap: the index lies beyond the end, and there is no `term`.
            ValueError: the term contradicts the log.
        """
    def save_vote(self, term: int, candidate: int | None = None) -> None:
        """Store the current term, and the id of the candidate that received the vote in it."""
    def backup(self, folder: str | PathLike[str]) -> None:
        """Write a consistent copy of the log into a folder that is empty or missing.

        The copy has every change that was acknowledged before the call, and other threads can keep
        appending. A backup that fails leaves nothing that opens as a log.

        Raises:
            FolderNotEmpty: the folder has files.
            RaftLogFailed: the copy can't be written. The log itself is not affected.
        """
    @staticmethod
    def repair(folder: str | PathLike[str]) -> RaftLogRepair:
        """Make a damaged log open again, and report what was lost. An intact log is not changed.

        The log keeps its entries up to the first lost one, and the newest readable vote. The
        original files are moved into a subfolder; none is deleted.

        Raises:
            RaftLogInUse: the log is open for writing.
            NotARaftLog: the folder is a server's, or has no log.
            RaftLogFailed: the folder can't be read or written.
        """
    @property
    def vote(self) -> tuple[int, int | None]:
        """The term and the candidate that were saved last; `(0, None)` in a new log."""
    @property
    def first_index(self) -> int:
        """The index of the first entry, or of the next one if the log is empty."""
    @property
    def last_index(self) -> int:
        """The index of the last entry, even if it was purged; 0 in a new log."""
    def stats(self) -> dict[str, int]:
        """Return a dict: `bytes` (limited by `bytes_max`), `disk_bytes`, `syncs` (since open)."""
    def close(self) -> None:
        """Close the log and unlock its folder, as the end of a `with` block does."""
    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: object) -> None: ...
    def __len__(self) -> int: ...

@final
class RaftLogRepair:
    """What `RaftLog.repair` has found, and what was lost."""

    @property
    def damage(self) -> str | None:
        """Why the log could not be opened; None if it was intact."""
    @property
    def moved_to(self) -> Path | None:
        """The subfolder that now has the original files; None if the log was intact."""
    @property
    def lost(self) -> list[range]:
        """The indices of the entries that are known to be lost."""
    @property
    def may_have_lost_more(self) -> bool:
        """Whether unreadable records at the end may have held more entries, or a truncation."""
    @property
    def may_have_lost_vote(self) -> bool:
        """Whether an unreadable record may have held a newer vote than the log has now."""

@final
class ServerNode:
    """Core of a server: worker port, sessions, leases and control log, all on Rust threads.

    Types of the JSON documents: `server_options`, `commands`, `admin`, `views` of `_bridge`.
    A call with a `project` is answered within it, and with local names.
    """

    @staticmethod
    def start(options_json: bytes) -> ServerNode: ...
    def admit_guests(self, socket: str) -> None:
        """Accept guests on a new Unix socket. Raises `OSError`."""
    def local_addr(self) -> str: ...
    def raft_addr(self) -> str | None:
        """`host:port` of the Raft port, or None where the server is alone."""
    def submit(self, ticket: int, command_json: bytes, timeout_ms: int | None = None) -> None: ...
    def read_barrier(self, ticket: int, timeout_ms: int | None = None) -> None: ...
    def admin_request(self, ticket: int, request_json: bytes, project: str | None = None) -> None:
        """Send an `admin.AdminRequest`; it is answered by `drain`, as a command is."""
    def acquire_lock(self, ticket: int, ended: int, wanted_json: bytes) -> None:
        """Acquire a lock and renew it: a completion under `ticket`, and one under `ended` later.

        `wanted_json` is a `coordination.LockRequest`.
        """
    def cancel_acquire(self, ticket: int) -> None:
        """Leave the queue, or release the lock, that was requested under this ticket."""
    def release(self, ticket: int, name: str, fence: int) -> None: ...
    def forget_lock(self, name: str, fence: int, reports_end: bool) -> None:
        """Stop renewing a lock that a write has released."""
    def holds_lock(self, name: str, fence: int) -> bool:
        """Whether the lock is still held, by the clock."""
    def close_locks(self) -> bool:
        """Release all locks and leave all queues; block, and return whether that was confirmed."""
    def is_closing(self) -> bool: ...
    def await_lock(self, ticket: int, name: str, fence: int, wait_ms: int) -> None:
        """Wait for the turn of a waiter; `drain` returns `held`, `waiting` or `gone`."""
    def write(
        self, writes: Sequence[tuple[int, tuple[object, ...]]], timeout_ms: int | None = None
    ) -> list[tuple[int, str]]:
        """Start a `values.ValueWrite` for each ticket; return those that can't be read, and why."""
    def read_value(self, key: str) -> KeyValue | None: ...
    def is_always_current(self) -> bool: ...
    def read_values(self, read_json: bytes) -> tuple[list[KeyValue], int] | int:
        """Carry out a `coordination.ValueRead`; return values with their revision, or a number."""
    def has_due_values(self) -> bool:
        """Whether any key may be due; a cheap test before `must_expire_before`."""
    def must_expire_before(self, read_json: bytes) -> bool:
        """Whether `expire_values` must be committed before a linearizable read."""
    def next_changes(self, ticket: int, watch: int, prefix: str, seen: int) -> None:
        """Wait for the fields of the next `values.WatchPart` of a watch; `drain` returns them."""
    def next_values(self, ticket: int, watch: int, prefix: str, seen: int, mark: int) -> None:
        """Wait for the next `coordination.ValueUpdates` of a watch; `drain` returns it."""
    def close_watch(self, watch: int) -> None: ...
    def members(self) -> bytes:
        """Return the servers as this one knows them, an `admin.MembersView`."""
    def expect_response(self, ticket: int) -> ExpectedResponse: ...
    def forget_response(self, ticket: int) -> None: ...
    def wake_fd(self) -> int: ...
    def drain(self, max: int = 1024) -> Sequence[tuple[int, object, str | None]]:
        """Return completed calls: (ticket, outcome as JSON or None, error as JSON or None)."""
    def nodes(self, query_json: bytes, project: str | None = None) -> bytes: ...
    def node(self, node_id: int, project: str | None = None) -> bytes | None: ...
    def clients(self, after: int, limit: int) -> bytes: ...
    def tokens(self, query_json: bytes) -> bytes: ...
    def token(self, jti: str) -> bytes | None: ...
    def api_tokens(self) -> bytes: ...
    def projects(self, name: str | None) -> bytes: ...
    def has_project(self, name: str) -> bool: ...
    def project_count(self) -> int: ...
    def member_access(
        self, name: str, fence: int | None, token: str, user: str | None, project: str | None = None
    ) -> bytes: ...
    def owned_work(self, owner: str, project: str | None = None) -> bytes: ...
    def secrets(self, project: str | None = None) -> bytes: ...
    def volumes(self, project: str | None = None) -> bytes: ...
    def routes(self, project: str | None = None) -> bytes: ...
    def open_secret(self, ticket: int, name: str, project: str | None = None) -> None: ...
    def next_material_request(self, ticket: int) -> None: ...
    def expect_stream(self, node_id: int, id: int) -> int:
        """Return a new descriptor for the stream that a node will bring under this number."""

    def answer_material(self, id: int, content: bytes, error: str | None) -> None: ...
    def secret_holder(self, hash: str) -> bytes | None: ...
    def service_spec(self, name: str, version: int, project: str | None = None) -> bytes | None: ...
    def ca(self) -> bytes: ...
    def ca_waiting(self) -> bytes: ...
    def token_nodes(self, jti: str, after: int, limit: int) -> bytes | None:
        """Return a page of the ids that a token gave, or None if there is no such token."""
    def node_count(self) -> int:
        """Return the number of nodes in the control state."""
    def token_node(self, jti: str, key_hash: str) -> int | None:
        """Return the id that a token gave to the machine with this key."""
    def value(self, key: str) -> bytes | None:
        """Return a key's record, its value in base64."""
    def values(self, prefix: str, after: str, limit: int) -> bytes: ...
    def values_document(self, read_json: bytes) -> bytes: ...
    def lock(self, name: str) -> bytes | None: ...
    def locks(self) -> bytes: ...
    def events(self, query_json: bytes, project: str | None = None) -> bytes: ...
    def revision(self) -> int:
        """Return the revision of the newest event."""
    def stopped(self) -> str | None:
        """Return why the core ended for good, or None while it runs."""
    def was_copied(self) -> bool:
        """Return whether it ended because another machine runs with this server's id."""
    def was_removed(self) -> bool:
        """Return whether it ended because this server was removed from its cluster."""
    def status(self, project: str | None = None) -> bytes: ...
    def cluster_time_ms(self) -> int:
        """Return the cluster's time, Unix milliseconds."""
    def metrics(self) -> bytes: ...
    def load_commits(self, options_json: bytes) -> bytes:
        """Run a load on the control log until it is done, with the GIL released."""
    def set_identity(self, certificate_pem: str, key_pem: str, ca_pem: str) -> None: ...
    def hand_over(self, timeout_s: float) -> bool:
        """Transfer the leadership if this server leads; return whether another one leads then."""
    def shutdown(self, timeout_s: float) -> None: ...

@final
class ExpectedResponse:
    """The response to one ticket, which does not go through `drain`."""

    def wait(self, limit_ms: int, may_sync: bool) -> tuple[int, object, str | None] | None:
        """Run the request and wait, with the GIL released; return the completion, or None."""

@final
class DirectReads:
    """Tries reads on an idle direct connection; returns `NotImplemented` for the ordinary call."""

    def get(self, key: object, stale: object) -> KeyValue | None: ...
    def get_many(self, keys: object, stale: object) -> dict[str, KeyValue]: ...

@final
class ClusterClient:
    """Asks the cluster for locks, values and nodes, from a process that is no server."""

    @staticmethod
    def start(options_json: bytes) -> ClusterClient: ...
    @staticmethod
    def start_guest(socket: str) -> ClusterClient:
        """Start a client that stays connected to whichever server listens on a Unix socket."""
    def wait_connected(self, ticket: int, wanted: bool) -> None:
        """Wait until a guest has a connection, or until it has none."""
    def request(self, ticket: int, request_json: bytes, timeout_ms: int | None = None) -> None:
        """Start a request; `drain` returns its answer."""
    def get_value(self, ticket: int, key: str, stale: bool, timeout_ms: int | None) -> None:
        """As `request` for one value, without JSON."""
    def direct_reads(self, limit_us: int, loop_thread: int) -> DirectReads:
        """Return the first attempts of blocking reads, for all threads but `loop_thread`."""
    def write(
        self, writes: Sequence[tuple[int, tuple[object, ...]]], timeout_ms: int | None = None
    ) -> list[tuple[int, str]]:
        """Start a `values.ValueWrite` for each ticket; return those that can't be read, and why."""
    def next(self, ticket: int, watch: int, watched_json: bytes) -> None:
        """Wait for the next part of a watch; `drain` returns it."""
    def next_servers(self, ticket: int, known: Sequence[str]) -> None:
        """Wait until the cluster tells of other servers than these; `drain` returns them."""
    def next_renewal(self, ticket: int) -> None:
        """Wait until the cluster asks for a new certificate; `drain` returns the time, in ms."""
    def close_watch(self, watch: int) -> None: ...
    def acquire_lock(self, ticket: int, ended: int, wanted_json: bytes) -> None:
        """Acquire a lock; `drain` returns the fence, and later under `ended` why it ended."""
    def cancel_acquire(self, ticket: int) -> None: ...
    def release(self, ticket: int, name: str, fence: int) -> None: ...
    def forget_lock(self, name: str, fence: int, reports_end: bool) -> None:
        """Stop renewing a lock that a write has released."""
    def holds_lock(self, name: str, fence: int) -> bool:
        """Whether the lock is still held, by the clock."""
    def close_locks(self) -> bool:
        """Release all locks and leave all queues; block, and return whether that was confirmed."""
    def is_closing(self) -> bool: ...
    def expect_response(self, ticket: int) -> ExpectedResponse: ...
    def forget_response(self, ticket: int) -> None: ...
    def wake_fd(self) -> int: ...
    def drain(self, max: int = 1024) -> Sequence[tuple[int, object, str | None]]:
        """Return the tickets that are done, with the outcome or the error as JSON."""
    def last_error(self) -> str:
        """Return why the last server could not be reached; empty if all could."""
    def set_servers(self, servers_json: bytes) -> None: ...
    def set_identity(self, certificate_pem: str, key_pem: str, ca_pem: str) -> None: ...
    def stop(self) -> None: ...

@final
class ArtifactFetch:
    """A running fetch of an artifact, on a Rust thread. Dropping it cancels it."""

    def wake_fd(self) -> int:
        """Return a descriptor that is readable once the fetch has ended."""
    def error(self) -> tuple[str, str] | None:
        """Return the code and the message of its failure, if it has failed."""
    def cancel(self) -> None: ...

@final
class WorkerSession:
    """Session of a worker: timer, reconnects and heartbeats on a Rust thread of this process."""

    @staticmethod
    def start(options_json: bytes) -> WorkerSession: ...
    def set_resources(
        self, cpu_millicores: int, memory_bytes: int, disk_bytes: int, disk_free_bytes: int = 0
    ) -> None: ...
    def set_replicas(self, report_json: bytes) -> None:
        """Report what this worker runs for services."""
    def send_logs(self, answer_json: bytes, data: bytes) -> None:
        """Answer a request for output of a replica."""
    def plan(self, running: Sequence[int]) -> bytes:
        """Return what to stop and to start as JSON, given the fences of the replicas here.

        null before the cluster has said what is assigned.
        """
    def set_identity(self, certificate_pem: str, key_pem: str, ca_pem: str) -> None: ...
    def feed_watchdog(self) -> None:
        """Note that the event loop runs. From now on, 30 s without a call are a stall."""

    def set_containers(self, support_json: bytes) -> None:
        """Announce which containers the worker can run now, over a new connection."""

    def keep_output(self, sha256: str, size: int, path: str, fence: int) -> ArtifactFetch:
        """Start storing a file as the outputs of a task of the lane with this fence."""

    def open_stream(self, server: int, id: int) -> int:
        """Bring a stream to the caller that waits for it; return a new descriptor of this end."""

    def fetch_artifact(
        self, sha256: str, size: int, path: str, patience_s: float
    ) -> ArtifactFetch: ...
    def state(self) -> bytes: ...
    def client(self) -> ClusterClient:
        """Return a client that uses the session's connection and ends with it."""
    def wake_fd(self) -> int: ...
    def drain(self, max: int = 256) -> Sequence[bytes]:
        """Return session events as JSON, oldest first."""
    def leave(self, timeout_s: float) -> bool: ...
    def stop(self) -> None: ...

def inherited_sockets() -> list[int]:
    """Return this process's session sockets, each once: a forked child closes them."""

def inspect_backup(path: str) -> bytes:
    """Read and check a whole backup file; return its header as JSON."""

def backup_header(path: str) -> bytes:
    """Check only the checksum of a backup file of any version; return its header as JSON."""

def restore_backup(
    path: str, control_dir: str, cluster_id: str, node_id: int, secrets_json: bytes | None = None
) -> None:
    """Make the control directory of a new cluster's first server out of a backup file."""

def resume_backup(path: str, control_dir: str, node_id: int) -> None:
    """Make the control directory with which the cluster of a backup goes on, on one server."""

def backup_secrets(path: str) -> bytes:
    """Return a backup's encrypted secrets as JSON; see `SecretRecord`."""

def backup_trust(path: str) -> bytes:
    """Return a backup's servers and CAs as JSON; see `BackupTrust`."""

def backup_work(path: str) -> bytes:
    """Return what a backup's services and jobs need, as JSON; see `BackupWork`."""

def stopped_members(control_dir: str, cluster_id: str, node_id: int) -> bytes:
    """Return the Raft address of each member that a stopped server knows, by id, as JSON."""

def recover_alone(control_dir: str, cluster_id: str, node_id: int, is_copy: bool = False) -> str:
    """Make a stopped server the only one of its cluster; return where the old folder is kept."""

def run_load(options_json: bytes) -> bytes:
    """Run a load until it is done, with the GIL released; JSON in, one JSON object out."""
