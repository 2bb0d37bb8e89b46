//! The two kinds of time, monotonic for deadlines and wall clock for display. They never mix.

use serde::{Deserialize, Serialize};

pub use zlayer_lease::time::MonoMs;

/// Milliseconds since the Unix epoch, by the cluster's clock at the leader. Used for display and
/// for the validity of tokens and certificates, but never for leases.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct UnixMs(pub u64);
