//! The kinds of frames, and the sizes that both ends agree on.

/// Bytes of a frame before its payload.
pub(super) const HEADER_BYTES: usize = 5;

/// Maximum bytes of a request or response in one frame. That is one TLS record, so an ack never
/// waits long behind it.
pub const PART_BYTES: usize = 16 * 1024;

/// Bytes that one credit confirms.
pub const CREDIT_BYTES: usize = 32 * 1024;

/// Unconfirmed bytes at which the sender waits, equal to the window of an HTTP/2 stream. It bounds
/// the time that a heartbeat queues behind them on a slow network.
pub const WINDOW_BYTES: usize = 2 * CREDIT_BYTES;

/// Maximum number of open watches of values, events and services on a connection. They do not count
/// as calls.
pub const WATCHES_MAX: usize = 2_048;

/// What a frame carries. The numbers are part of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameKind {
    /// From the worker: a `ReportStatusRequest`.
    Report = 1,
    /// From the server: a `ReportStatusResponse`.
    Ack = 2,
    /// From the server: the status that ends the session. For a guest it ends the connection, and
    /// says that no unanswered call was executed.
    SessionEnd = 3,
    /// From the worker: a `WatchAssignmentsRequest`, which replaces an open watch. From the server:
    /// empty; what follows belongs to the new watch.
    Watch = 4,
    /// From the server: a piece of a `WatchAssignmentsResponse`, but not its last one.
    AssignmentsPart = 5,
    /// From the server: a `WatchAssignmentsResponse`, or its last piece.
    Assignments = 6,
    /// From the worker: empty; it has read another [`CREDIT_BYTES`] of assignments.
    Credit = 7,
    /// From the server: the status that ends the watch.
    WatchEnd = 8,
    // 9 and 10 are reserved.
    /// From the caller: a piece of a request, but not its last one.
    RequestPart = 11,
    /// From the caller: a request, or its last piece.
    Request = 12,
    /// From the server: empty; it has read another [`CREDIT_BYTES`] of requests.
    RequestCredit = 13,
    /// From the server: a piece of a response. The first is empty, and accepts the call.
    Response = 14,
    /// From the server: the trailers that end a call.
    ResponseEnd = 15,
    /// From the caller: it has read another [`CREDIT_BYTES`] of one response.
    ResponseCredit = 16,
    /// From the caller: it has cancelled a call.
    Cancel = 17,
    /// From the server: how many calls may be open.
    CallLimit = 18,
    /// From the server: how many watches may be open in addition to those calls.
    WatchLimit = 19,
    /// From a guest, as its first frame: empty; this is a direct connection. The server greets the
    /// guest again once the connection has its own thread.
    Direct = 20,
}

impl FrameKind {
    /// Return the kind with this number; `None` for an unknown one.
    pub(super) fn numbered(number: u8) -> Option<Self> {
        Some(match number {
            1 => Self::Report,
            2 => Self::Ack,
            3 => Self::SessionEnd,
            4 => Self::Watch,
            5 => Self::AssignmentsPart,
            6 => Self::Assignments,
            7 => Self::Credit,
            8 => Self::WatchEnd,
            11 => Self::RequestPart,
            12 => Self::Request,
            13 => Self::RequestCredit,
            14 => Self::Response,
            15 => Self::ResponseEnd,
            16 => Self::ResponseCredit,
            17 => Self::Cancel,
            18 => Self::CallLimit,
            19 => Self::WatchLimit,
            20 => Self::Direct,
            _ => return None,
        })
    }
}
