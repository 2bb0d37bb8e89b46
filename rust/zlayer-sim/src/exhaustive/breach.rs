//! A broken promise.

use std::fmt;

/// A value, or the promise that was broken on the way to it.
pub(crate) type Checked<T = ()> = Result<T, Breach>;

/// A kind of breach. The search keeps the shortest history of each.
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
