//! Limits that several parts of the state share, and those that every way into the cluster goes by.
//!
//! What one of Python, the command line, HTTP and gRPC accepts, each of the others can write, list and watch. Python reads the
//! numbers that it needs from [`limits_by_name`].

/// Most nodes. Chosen: ten times the fleet that the design is measured with.
pub const NODES_MAX: usize = 100_000;

/// Most bytes of a key, or of a lock's name. Chosen.
pub const KEY_BYTES_MAX: usize = 256;

/// Most bytes of a value. Chosen: a configuration, not a file.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;

/// Most keys. Chosen.
pub const VALUES_MAX: usize = 100_000;

/// Most bytes of all keys and values. Chosen: every snapshot holds all of them.
pub const VALUES_BYTES_MAX: usize = 64 << 20;

/// Most bytes of the declarations of all services, as JSON, with every version that is kept. The leader checks it before it
/// proposes. Chosen: ten versions of 10,000 ordinary services.
pub const SERVICES_BYTES_MAX: usize = 100 << 20;

/// Most bytes of a request that writes values, by gRPC or HTTP. Derived: the largest value fits in base64 with every character
/// escaped.
pub const REQUEST_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;

/// Most bytes of a request that carries a transaction, by gRPC. Derived: a record of the log has no more, so the log's limit is the
/// one that callers meet, on servers, workers and clients alike.
pub const TRANSACTION_BYTES_MAX: usize = 1 << 20;

/// Most bytes of a document that the leader sends to another server, or a server to the command line. Derived: a service with
/// 100,000 failing replicas of 16 ports each, their predecessors and the reasons of 100,000 nodes fits. A page of the largest nodes,
/// and all locks with their waiters, are smaller.
pub const ANSWER_BYTES_MAX: usize = 256 << 20;

/// Bytes of the records in one part of a stream, or on one page over gRPC. Derived: well below the largest message.
pub const STREAM_PART_BYTES: usize = REQUEST_BYTES_MAX / 2;

/// Bytes of the keys and values on one page over HTTP, or in a server's own process. Chosen: some milliseconds to convert.
pub const PAGE_BYTES: usize = 1 << 20;

/// Return the limits that code outside of Rust goes by.
pub fn limits_by_name() -> [(&'static str, usize); 5] {
    [
        ("answer_bytes_max", ANSWER_BYTES_MAX),
        ("key_bytes_max", KEY_BYTES_MAX),
        ("transaction_bytes_max", TRANSACTION_BYTES_MAX),
        ("value_bytes_max", VALUE_BYTES_MAX),
        ("request_bytes_max", REQUEST_BYTES_MAX),
    ]
}
