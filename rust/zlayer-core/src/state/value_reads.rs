//! The reads of values.
//!
//! A new kind of read is a variant of [`ValueRead`]. Grants, expiry and the bridge to Python handle
//! all variants alike.

use serde::Deserialize;

use super::control_state::State;
use super::limits::READ_KEYS_MAX;
use super::rules;
use super::value_expiry::ExpiryTime;
use super::value_listing::ValueListing;
use crate::command::Refusal;
use crate::time::UnixMs;

/// Number of due keys that are compared with a prefix. Beyond it, a commit is cheaper than a search.
const DUE_SEARCH_MAX: usize = 1_000;

/// A read of values at one revision. JSON form: `{"count": {"prefix": …}}`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ValueRead {
    /// The values of those of these keys that exist.
    Get {
        /// The keys.
        keys: Vec<String>,
    },
    /// The values in a range of keys.
    List {
        /// Only keys with this prefix.
        prefix: String,
        /// Only keys after this one.
        #[serde(default)]
        after: String,
        /// Only the first keys up to this number.
        #[serde(default)]
        limit: Option<usize>,
    },
    /// The number of keys with a prefix.
    Count {
        /// The prefix.
        prefix: String,
    },
    /// The cluster's time, Unix milliseconds.
    Time {},
}

/// The result of a read. It does not borrow the state, so a long result blocks no write.
#[derive(Debug)]
pub enum ValueReading {
    /// The values in the listing.
    Values(ValueListing),
    /// The number of values in the listing.
    Count(ValueListing),
    /// The cluster's time.
    Time(UnixMs),
}

impl ValueRead {
    /// Return the read of all values whose keys begin with `prefix`.
    pub fn of_prefix(prefix: &str) -> Self {
        Self::List { prefix: prefix.to_owned(), after: String::new(), limit: None }
    }

    /// Return the keys or prefixes that the reader's grants must cover.
    pub fn scope(&self) -> &[String] {
        match self {
            Self::Get { keys } => keys,
            Self::List { prefix, .. } | Self::Count { prefix } => std::slice::from_ref(prefix),
            Self::Time {} => &[],
        }
    }

    /// Check that the read is within its limits.
    ///
    /// # Errors
    /// [`Refusal::Invalid`].
    pub fn check(&self) -> Result<(), Refusal> {
        match self.scope().len() {
            0..=READ_KEYS_MAX => Ok(()),
            count => Err(rules::invalid("keys", format!("at most {READ_KEYS_MAX}, got {count}"))),
        }
    }
}

impl State {
    /// Return the newest expiry time in the log.
    pub fn expiry_time(&self) -> ExpiryTime {
        self.values.time
    }

    /// Return whether any stored key has a TTL.
    pub fn has_expiring_values(&self) -> bool {
        self.values.deadlines.len() > 0
    }

    /// Return whether a stored key becomes due between two expiry times.
    pub fn has_values_due_between(&self, from_ms: u64, to_ms: u64) -> bool {
        self.values.due_between(from_ms, to_ms).next().is_some()
    }

    /// Return whether keys have expired that are still stored.
    pub fn has_expired_values(&self) -> bool {
        self.has_values_due_between(0, self.values.time.now_ms)
    }

    /// Carry out a read. `now_ms` is the reader's expiry time, if it is known.
    pub fn read_values(&self, read: &ValueRead, now_ms: Option<u64>) -> ValueReading {
        match read {
            ValueRead::Get { keys } => ValueReading::Values(ValueListing::of_keys(self, keys)),
            ValueRead::List { prefix, after, limit } => {
                let limit = limit.unwrap_or(usize::MAX);
                ValueReading::Values(ValueListing::of_range(self, prefix, after, limit))
            }
            ValueRead::Count { prefix } => ValueReading::Count(ValueListing::new(self, prefix)),
            ValueRead::Time {} => {
                let time = self.expiry_time();
                ValueReading::Time(time.to_unix(now_ms.unwrap_or(time.now_ms)))
            }
        }
    }

    /// Return whether the log must learn the expiry time before a read, because the read may find a
    /// key that is due at `now_ms`. Any key with a TTL may be due if that time is not known.
    pub fn must_expire_before(&self, read: &ValueRead, now_ms: Option<u64>) -> bool {
        let latest_ms = now_ms.unwrap_or(u64::MAX);
        match read {
            ValueRead::Get { keys } => {
                self.has_values_due_between(self.values.time.now_ms, latest_ms)
                    && keys
                        .iter()
                        .filter_map(|key| self.value(key))
                        .any(|record| record.is_due(latest_ms))
            }
            ValueRead::List { prefix, .. } | ValueRead::Count { prefix } => {
                let due = self.values.due_between(self.values.time.now_ms, latest_ms);
                due.enumerate().any(|(searched, record)| {
                    searched == DUE_SEARCH_MAX || record.has_prefix(prefix)
                })
            }
            ValueRead::Time {} => now_ms.is_none(),
        }
    }
}
