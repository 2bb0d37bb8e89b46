//! Defaults and range checks of fields that several kinds of load have.

use crate::error::LoadError;

/// Most connections of one run: what the loopback's ephemeral ports can hold.
const CONNECTIONS_MAX: usize = 60_000;

/// A value that every store in the comparison takes.
pub(super) const VALUE_BYTES_MAX: usize = 4_096;

/// Default length of the measured part.
pub fn default_seconds() -> f64 {
    10.0
}

/// Default number of requests without an answer.
pub fn default_in_flight() -> usize {
    64
}

pub(super) fn default_value_bytes() -> usize {
    100
}

/// Default length of the warm-up.
pub fn default_warm_up_seconds() -> f64 {
    1.0
}

/// Default number of connections that are opened at once.
pub fn default_connect_in_flight() -> usize {
    32
}

/// Default time for all connections to open.
pub fn default_connect_timeout_seconds() -> f64 {
    120.0
}

/// Check a number of connections or requests.
///
/// # Errors
/// [`LoadError::Options`] that names the field.
pub fn count(field: &str, value: usize) -> Result<(), LoadError> {
    if (1..=CONNECTIONS_MAX).contains(&value) {
        return Ok(());
    }
    Err(LoadError::Options(format!("{field}: {value} is not within 1..={CONNECTIONS_MAX}")))
}

/// Check a length of time.
///
/// # Errors
/// [`LoadError::Options`] that names the field.
pub fn seconds(field: &str, value: f64) -> Result<(), LoadError> {
    if (0.0..=86_400.0).contains(&value) {
        return Ok(());
    }
    Err(LoadError::Options(format!("{field}: {value} is not within 0..=86400")))
}

pub(super) fn value_bytes(value: usize) -> Result<(), LoadError> {
    if (1..=VALUE_BYTES_MAX).contains(&value) {
        return Ok(());
    }
    Err(LoadError::Options(format!("value_bytes: {value} is not within 1..={VALUE_BYTES_MAX}")))
}
