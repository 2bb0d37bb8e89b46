//! Extracts the leader's id from an openraft error.

use openraft::errors::LinearizableReadError;

use crate::replicated::types::Types;

/// Returns the leader that the error names, if it names one.
pub(crate) fn leader_of(error: &LinearizableReadError<Types>) -> Option<u64> {
    match error {
        LinearizableReadError::ForwardToLeader(forward) => forward.leader_id,
        LinearizableReadError::QuorumNotEnough(_) => None,
    }
}
