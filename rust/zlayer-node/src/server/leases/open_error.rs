//! Errors of opening a session: the engine's, and the ones that the session's connection acts on.

use zlayer_core::liveness::LivenessError;

use crate::refusal::SessionRefusal;

/// Why the engine opens no session.
#[derive(Debug)]
pub(crate) enum EngineError {
    /// Another server leads, or none.
    NotLeading,
    /// The node may have no session, or this session must not continue.
    Refused(LivenessError),
}

/// Why a session is not opened on this server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SessionOpenError {
    /// Another server leads, or none.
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
