//! The error for a rejected change to a service.

/// Why a change to a service was rejected. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ServiceError {
    /// A field is invalid.
    #[error("{field}: {why}")]
    Invalid {
        /// The field, such as `place.over`.
        field: String,
        /// What the field must be.
        why: String,
    },
    /// There is no such version.
    #[error("there is no version {version}; available versions: {known}")]
    NoVersion {
        /// Version that was asked for.
        version: u64,
        /// The existing versions, separated by commas.
        known: String,
    },
    /// There is no such slot.
    #[error("there is no slot {slot}: the service has {wanted} slots")]
    NoSlot {
        /// Slot that was asked for.
        slot: u32,
        /// Number of slots that the service has.
        wanted: u32,
    },
    /// The slot has two replicas.
    #[error("slot {slot} already has two replicas")]
    SlotFull {
        /// The slot.
        slot: u32,
    },
    /// The fence is not higher than all earlier fences.
    #[error("fencing token {fence} must be greater than {highest}, the highest so far")]
    OldFence {
        /// Fence that was asked for.
        fence: u64,
        /// Highest fence so far.
        highest: u64,
    },
    /// No replica has this fence.
    #[error("no replica has fence {fence}")]
    NoReplica {
        /// Fence that was asked for.
        fence: u64,
    },
}

pub(super) fn invalid<T>(field: &str, reason: impl Into<String>) -> Result<T, ServiceError> {
    Err(ServiceError::Invalid { field: field.to_owned(), why: reason.into() })
}
