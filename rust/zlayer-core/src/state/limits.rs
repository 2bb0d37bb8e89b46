//! Limits that several parts of the state share, and limits that all of the cluster's interfaces
//! enforce.
//!
//! Anything that Python, the command line, HTTP or gRPC accepts can be written, listed and watched
//! through each of the others. Python reads the numbers that it needs from [`limits_by_name`].

/// Maximum number of nodes, ten times the fleet size that is benchmarked.
pub const NODES_MAX: usize = 100_000;

/// Shortest lease of a lock, milliseconds. This is somewhat longer than an election.
pub const LOCK_TTL_MS_MIN: u64 = 1_000;

/// Longest lease of a lock, milliseconds: an hour.
pub const LOCK_TTL_MS_MAX: u64 = 3_600_000;

/// Maximum size in bytes of a key, or of a lock's name.
pub const KEY_BYTES_MAX: usize = 256;

/// Maximum size in bytes of a work queue's name, which leaves room for the rest of its keys.
pub(super) const QUEUE_NAME_BYTES_MAX: usize = 200;

/// Maximum number of attempts that a claim can allow an item of a work queue.
pub(super) const ITEM_ATTEMPTS_MAX: u32 = 1_000;

/// Maximum number of permits of a semaphore.
pub(super) const PERMITS_MAX: u32 = 10_000;

/// Maximum size of a value in bytes.
pub const VALUE_BYTES_MAX: usize = 512 * 1024;

/// Maximum size of a secret's value in bytes.
pub(super) const SECRET_BYTES_MAX: usize = 64 * 1024;

/// Longest TTL of a key, milliseconds: 100 years.
pub const VALUE_TTL_MS_MAX: u64 = 36_525 * 24 * 3_600_000;

/// Maximum number of keys that one read may name.
pub const READ_KEYS_MAX: usize = 10_000;

/// Maximum number of keys.
pub const VALUES_MAX: usize = 1_000_000;

/// Maximum size in bytes of all keys and values. Every snapshot holds all of them.
pub const VALUES_BYTES_MAX: usize = 512 << 20;

/// Maximum size of the declarations of all services, as JSON, with every version that is kept. The
/// leader checks it before it proposes. This allows ten versions of 10,000 ordinary services.
pub const SERVICES_BYTES_MAX: usize = 100 << 20;

/// Maximum size in bytes of a request, by gRPC or HTTP, unless it writes values. The largest secret
/// fits in base64 with every character escaped.
pub const REQUEST_BYTES_MAX: usize = 4 * SECRET_BYTES_MAX;

/// Maximum size of a gRPC request that carries a transaction. It equals the limit of a log record,
/// so callers on servers, workers and clients all meet the log's limit.
pub const TRANSACTION_BYTES_MAX: usize = 1 << 20;

/// Maximum size of a response that the leader sends to another server, or that a server sends to
/// the command line. The largest response fits: the status of a service with 100,000 failing
/// replicas of 16 ports each, the replicas that they replaced, and for each of 100,000 nodes the
/// reason why it takes no replica. A page of the largest node records is smaller, and so is the
/// list of all locks with their waiters.
pub const ANSWER_BYTES_MAX: usize = 256 << 20;

/// Bytes of the records in one part of a stream, or on one page over gRPC. Well below the largest
/// message.
pub const STREAM_PART_BYTES: usize = REQUEST_BYTES_MAX / 2;

/// Bytes of the keys and values on one page over HTTP, or in a server's own process. A page takes
/// a few milliseconds to convert.
pub const PAGE_BYTES: usize = 1 << 20;

/// Return the limits that code outside of Rust uses.
pub fn limits_by_name() -> [(&'static str, usize); 15] {
    [
        ("answer_bytes_max", ANSWER_BYTES_MAX),
        ("item_attempts_max", ITEM_ATTEMPTS_MAX as usize),
        ("key_bytes_max", KEY_BYTES_MAX),
        ("lock_ttl_ms_max", LOCK_TTL_MS_MAX as usize),
        ("lock_ttl_ms_min", LOCK_TTL_MS_MIN as usize),
        ("permits_max", PERMITS_MAX as usize),
        ("queue_name_bytes_max", QUEUE_NAME_BYTES_MAX),
        ("read_keys_max", READ_KEYS_MAX),
        ("secret_bytes_max", SECRET_BYTES_MAX),
        ("transaction_bytes_max", TRANSACTION_BYTES_MAX),
        ("value_bytes_max", VALUE_BYTES_MAX),
        ("value_ttl_ms_max", VALUE_TTL_MS_MAX as usize),
        ("request_bytes_max", REQUEST_BYTES_MAX),
        ("values_max", VALUES_MAX),
        ("values_bytes_max", VALUES_BYTES_MAX),
    ]
}
