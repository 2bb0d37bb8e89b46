//! The error that reports a violated promise, which is a guarantee that the search checks.

use std::fmt;

/// The result of an operation that may violate a promise.
pub(crate) type Checked<T = ()> = Result<T, Breach>;

/// Description of a violated promise. The search keeps the shortest history for each description.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Breach(pub(super) String);

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Fail with this breach unless the promise holds.
pub(super) fn require(holds: bool, breach: impl fmt::Display) -> Checked {
    if holds { Ok(()) } else { Err(Breach(breach.to_string())) }
}
