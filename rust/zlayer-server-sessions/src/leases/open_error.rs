//! Errors that can occur when a session is opened.

use zlayer_core::liveness::LivenessError;
use zlayer_net::refusal::SessionRefusal;

/// Why the engine can't open a session.
#[derive(Debug)]
pub(crate) enum EngineError {
    /// This server is not the leader.
    NotLeading,
    /// The node may have no session, or this session must not continue.
    Refused(LivenessError),
}

/// Why a session can't be opened on this server.
#[derive(Debug, PartialEq, Eq)]
pub enum SessionOpenError {
    /// This server is not the leader.
    NotLeading,
    /// The session is refused with this status.
    Refused(SessionRefusal),
}

impl From<EngineError> for SessionOpenError {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::NotLeading => Self::NotLeading,
            EngineError::Refused(error) => Self::Refused(match error {
                LivenessError::UnknownNode { .. } => SessionRefusal::Removed,
                LivenessError::Superseded { .. } => SessionRefusal::Superseded,
                LivenessError::SessionEnded { .. } => SessionRefusal::Replaced,
                LivenessError::Lease(_) => SessionRefusal::Full,
            }),
        }
    }
}
