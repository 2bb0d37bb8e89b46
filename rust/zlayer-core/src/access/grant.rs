//! Grants: the permissions that a worker or client has in addition to running its own session.
//!
//! A grant comes from the token that the identity was enrolled with, and can be changed later. A
//! request that no grant covers is rejected.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::level_range::{FeatureLevel, MIN};
use crate::names::keys::{STORE_LEVEL, is_ascii_key_text, is_key_text};
use crate::names::work_queues::queue_of_lock;

/// Maximum number of grants per identity.
pub const GRANTS_MAX: usize = 32;

/// Maximum length of a grant's prefix in bytes, the same as that of a key.
const PREFIX_BYTES_MAX: usize = 256;

/// A lock whose name begins with this prefix is an election. It needs an `elect:` grant; a `lock:`
/// grant does not cover it.
pub const ELECTION_PREFIX: &str = "elect/";

/// The accepted grant formats, for error messages.
pub const ACCEPTED_FORMATS: &str = "kv:r:PREFIX, kv:rw:PREFIX, lock:PREFIX, elect:PREFIX, nodes:read, services:read or events:read";

/// A permission that an identity has, or that an operation requires. Its text form is like
/// `kv:rw:app/`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Grant {
    /// Read and watch the values whose keys start with this prefix.
    ReadValues(String),
    /// Read, watch and change the values whose keys start with this prefix.
    WriteValues(String),
    /// Acquire the locks whose names start with this prefix.
    Lock(String),
    /// Campaign in the elections whose names start with this prefix.
    Elect(String),
    /// Read and watch the nodes.
    ReadNodes,
    /// Watch the services and their replicas.
    ReadServices,
    /// Read and watch the events of all classes.
    ReadEvents,
}

/// Error for a string that is not a valid grant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid grant: expected {ACCEPTED_FORMATS}")]
pub struct GrantError(String);

impl Grant {
    /// Return the grant needed to acquire the lock with this name.
    pub fn for_lock(name: &str) -> Self {
        if let Some(queue) = queue_of_lock(name) {
            return Self::WriteValues(queue.to_owned());
        }
        match name.strip_prefix(ELECTION_PREFIX) {
            Some(election) => Self::Elect(election.to_owned()),
            None => Self::Lock(name.to_owned()),
        }
    }

    /// Return whether this grant covers what an operation needs.
    pub fn covers(&self, needed: &Self) -> bool {
        match (self, needed) {
            (Self::ReadValues(prefix) | Self::WriteValues(prefix), Self::ReadValues(key))
            | (Self::WriteValues(prefix), Self::WriteValues(key))
            | (Self::Lock(prefix), Self::Lock(key))
            | (Self::Elect(prefix), Self::Elect(key)) => key.starts_with(prefix.as_str()),
            (Self::ReadNodes, Self::ReadNodes)
            | (Self::ReadServices, Self::ReadServices)
            | (Self::ReadEvents, Self::ReadEvents) => true,
            _ => false,
        }
    }
}

/// Return the lowest feature level at which the log may hold these grants.
pub fn min_level(grants: &[Grant]) -> FeatureLevel {
    let is_ascii = grants.iter().all(|grant| is_ascii_key_text(&grant.to_string()));
    if is_ascii { MIN } else { STORE_LEVEL }
}

/// Return whether one of the grants covers what an operation needs.
pub fn allows(grants: &[Grant], needed: &Grant) -> bool {
    grants.iter().any(|grant| grant.covers(needed))
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReadValues(prefix) => write!(f, "kv:r:{prefix}"),
            Self::WriteValues(prefix) => write!(f, "kv:rw:{prefix}"),
            Self::Lock(prefix) => write!(f, "lock:{prefix}"),
            Self::Elect(prefix) => write!(f, "elect:{prefix}"),
            Self::ReadNodes => f.write_str("nodes:read"),
            Self::ReadServices => f.write_str("services:read"),
            Self::ReadEvents => f.write_str("events:read"),
        }
    }
}

impl FromStr for Grant {
    type Err = GrantError;

    fn from_str(text: &str) -> Result<Self, GrantError> {
        let prefixed = [
            ("kv:r:", Self::ReadValues as fn(String) -> Self),
            ("kv:rw:", Self::WriteValues),
            ("lock:", Self::Lock),
            ("elect:", Self::Elect),
        ];
        for (tag, constructor) in prefixed {
            if let Some(prefix) = text.strip_prefix(tag)
                && prefix.len() <= PREFIX_BYTES_MAX
                && is_key_text(prefix)
            {
                return Ok(constructor(prefix.to_owned()));
            }
        }
        match text {
            "nodes:read" => Ok(Self::ReadNodes),
            "services:read" => Ok(Self::ReadServices),
            "events:read" => Ok(Self::ReadEvents),
            _ => Err(GrantError(text.chars().take(64).collect())),
        }
    }
}

impl TryFrom<String> for Grant {
    type Error = GrantError;

    fn try_from(text: String) -> Result<Self, GrantError> {
        text.parse()
    }
}

impl From<Grant> for String {
    fn from(grant: Grant) -> Self {
        grant.to_string()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[test]
    fn grants_round_trip_as_text_and_invalid_ones_are_rejected() {
        let forms = ["kv:r:", "kv:rw:app/", "lock:a", "elect:jobs/", "kv:rw:café au lait/"];
        for text in forms.into_iter().chain(["nodes:read", "services:read", "events:read"]) {
            assert_eq!(text.parse::<Grant>().unwrap().to_string(), text);
        }
        let too_long = format!("lock:{}", "x".repeat(PREFIX_BYTES_MAX + 1));
        for text in
            ["", "kv", "kv:x:a", "kv:rw", "lock:\ta", "nodes:write", "nodes:read ", &too_long]
        {
            assert!(text.parse::<Grant>().unwrap_err().to_string().contains("lock:PREFIX"));
        }
    }

    #[test]
    fn a_grant_covers_only_names_with_its_prefix() {
        let grants = ["kv:rw:app/", "kv:r:", "lock:app/", "elect:jobs"];
        let grants = grants.map(|text| text.parse().unwrap());
        let is_allowed = |needed: &str| allows(&grants, &needed.parse().unwrap());
        assert!(
            ["kv:rw:app/", "kv:rw:app/a", "kv:r:b", "kv:r:", "lock:app/b"].map(is_allowed)[..]
                .iter()
                .all(|allowed| *allowed)
        );
        assert!(
            !["kv:rw:app", "kv:rw:", "lock:jobs", "lock:ap", "elect:app/", "nodes:read"]
                .map(is_allowed)
                .contains(&true)
        );
        assert!(allows(&grants, &Grant::for_lock("elect/jobs/nightly")));
        assert!(!allows(&grants, &Grant::for_lock("elect/app/x")));
        assert!(!allows(&grants, &Grant::for_lock("elect/")), "a shorter name than the prefix");
    }
}
