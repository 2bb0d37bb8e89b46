//! Waits and timeouts of a session.

use crate::Ms;

/// Time for which an abandoned hello may still be in flight and supersede the session: more than a
/// TTL.
pub(super) const GAVE_UP_MS: Ms = 660_000;

// The defaults of `zlayer-client/src/session/options.rs`.
pub(super) const ACK_TIMEOUT_MS: Ms = 2_000;
pub(super) const DIAL_TIMEOUT_MS: Ms = 5_000;
pub(super) const DIAL_MIN_MS: Ms = 1_000;
pub(super) const BACKOFF_BASE_MS: Ms = 250;
pub(super) const BACKOFF_MAX_MS: Ms = 15_000;
pub(super) const SLOW_RETRY_MS: Ms = 60_000;
pub(super) const BEAT_MIN_MS: Ms = 20;
