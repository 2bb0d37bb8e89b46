//! The only place that parses human-readable text: messages without a code, which 0.2.0 and
//! earlier releases send or have stored.
//!
//! Those releases are frozen, so this module must not follow changes to today's wording. New
//! information gets a field or a code.

/// The failure described by a worker that reports no structured cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trouble {
    /// Another process listens on this port.
    PortTaken(u16),
    /// The node lacks something that the version needs.
    Unsupported,
    /// The replica was stopped on the node.
    Stopped,
    /// Any other failure.
    Other,
}

/// Recognise the detail of a replica whose worker reports no cause.
pub fn parse_trouble(detail: &str) -> Trouble {
    const UNSUPPORTED_PREFIXES: [&str; 3] = [
        "there is no user ",
        "only a worker that runs as root",
        "this worker's version does not know",
    ];
    let port = (detail.strip_prefix("port "))
        .and_then(|rest| rest.strip_suffix(" is in use by another process")?.parse().ok());
    match port {
        Some(port) => Trouble::PortTaken(port),
        None if UNSUPPORTED_PREFIXES.iter().any(|prefix| detail.starts_with(prefix)) => {
            Trouble::Unsupported
        }
        None if detail.starts_with("stopped") => Trouble::Stopped,
        None => Trouble::Other,
    }
}

/// Whether the detail of a replica says that its program is missing or not executable.
pub fn lacks_program(detail: &str) -> bool {
    detail.starts_with("could not start: ") || matches!(detail, "exit code 126" | "exit code 127")
}

/// Whether the detail of a suspect node says that the node closed or reset the connection.
pub fn is_closed_by_peer(detail: &str) -> bool {
    detail.starts_with("connection closed by peer")
        || detail.starts_with("connection reset by peer")
}

/// Whether the second word in the detail of a `ServiceChanged` or `Conflict` event is the name of a
/// secret.
pub(crate) fn names_secret(detail: &str) -> bool {
    detail.starts_with("secret ")
}

/// Whether a leader's error says that it could not read a request. The matched text comes from
/// serde.
pub fn is_unreadable_request(message: &str) -> bool {
    message.starts_with("unknown variant") || message.starts_with("unknown field")
}
