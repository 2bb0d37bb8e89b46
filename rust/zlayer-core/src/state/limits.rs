//! Limits that several parts of the state share, and limits that all of the cluster's interfaces
//! enforce.
//!
//! Anything that Python, the command line, HTTP or gRPC accepts can be written, listed and watched
//! through each of the others. Python reads the numbers that it needs from [`limits_by_name`].

/// Maximum number of nodes, ten times the fleet size that is benchmarked.
pub const NODES_MAX: usize = 100_000;

/// Maximum size in bytes of a key, or of a lock's name.
pub const KEY_BYTES_MAX: usize = 256;

/// Maximum size of a value in bytes. Values are meant for configuration, not for files.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;

/// Maximum number of keys.
pub const VALUES_MAX: usize = 100_000;

/// Maximum size in bytes of all keys and values. Every snapshot holds all of them.
pub const VALUES_BYTES_MAX: usize = 64 << 20;

/// Maximum size of the declarations of all services, as JSON, with every version that is kept. The
/// leader checks it before it proposes. This allows ten versions of 10,000 ordinary services.
pub const SERVICES_BYTES_MAX: usize = 100 << 20;

/// Maximum size in bytes of a request that writes values, by gRPC or HTTP. The largest value fits
/// in base64 with every character escaped.
pub const REQUEST_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;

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
pub fn limits_by_name() -> [(&'static str, usize); 5] {
    [
        ("answer_bytes_max", ANSWER_BYTES_MAX),
        ("key_bytes_max", KEY_BYTES_MAX),
        ("transaction_bytes_max", TRANSACTION_BYTES_MAX),
        ("value_bytes_max", VALUE_BYTES_MAX),
        ("request_bytes_max", REQUEST_BYTES_MAX),
    ]
}
