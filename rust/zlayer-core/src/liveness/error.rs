//! Errors of opening a session.

use zlayer_lease::lease::LeaseError;

use super::event::SessionId;
use crate::record::NodeId;

/// Why a session is not opened. The server ends it; nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LivenessError {
    /// The node never enrolled here, or was removed.
    #[error("node {node} is not a member")]
    UnknownNode {
        /// The node's id.
        node: NodeId,
    },
    /// Another process of this node has opened a newer session.
    #[error("node {node} has opened a newer session ({} > {})", newest.0, session.0)]
    Superseded {
        /// The node's id.
        node: NodeId,
        /// The refused session.
        session: SessionId,
        /// The newest session.
        newest: SessionId,
    },
    /// This session has reported `leaving`, its connection is gone, or its process has a newer
    /// session.
    #[error("session {} of node {node} has ended", session.0)]
    SessionEnded {
        /// The node's id.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// The lease table is full.
    #[error(transparent)]
    Lease(#[from] LeaseError),
}
