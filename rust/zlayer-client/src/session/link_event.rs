//! The events that a connection to a server reports to its owner, on either transport.

use zlayer_wire::v1::{ReportStatusResponse, WatchAssignmentsResponse};

use super::failure::Failure;

/// Largest message that is accepted from a server, in bytes.
pub(super) const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// An event on a link.
#[derive(Debug)]
pub enum LinkEvent {
    /// An answer to a report.
    Ack(ReportStatusResponse),
    /// An event of the watch.
    Assignments(WatchAssignmentsResponse),
    /// The watch has ended, but the session continues.
    WatchEnded(Failure),
    /// The session is over. No event follows.
    Ended(Failure),
}
