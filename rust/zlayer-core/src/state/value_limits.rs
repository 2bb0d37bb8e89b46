//! The limits of keys and values, which depend on the feature level.

use super::control_state::State;
use super::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX, VALUES_BYTES_MAX, VALUES_MAX};
use super::rules;
use crate::command::{Command, Refusal, Write};
use crate::names::keys::{STORE_LEVEL, is_ascii_key_text, is_key_text};

/// What the store accepts.
#[derive(Debug, Clone, Copy)]
pub(super) struct ValueLimits {
    /// Maximum number of keys.
    pub(super) keys: usize,
    /// Maximum size of all keys and values, in bytes.
    pub(super) bytes: usize,
    value_bytes: usize,
    is_key_text: fn(&str) -> bool,
    /// The characters of keys, for refusals.
    key_text: &'static str,
}

impl ValueLimits {
    /// The limits from [`STORE_LEVEL`] on.
    pub(super) const FULL: Self = Self {
        keys: VALUES_MAX,
        bytes: VALUES_BYTES_MAX,
        value_bytes: VALUE_BYTES_MAX,
        is_key_text,
        key_text: "UTF-8 without control characters",
    };

    /// The limits below that level. Refusals are part of the state's digest, so their texts are
    /// fixed too.
    const SMALL: Self = Self {
        keys: 100_000,
        bytes: 64 << 20,
        value_bytes: 64 * 1024,
        is_key_text: is_ascii_key_text,
        key_text: "printable ASCII without spaces",
    };

    /// Check the form of a key, or of a lock's name.
    pub(super) fn check_key(&self, field: &str, key: &str) -> Result<(), Refusal> {
        if (1..=KEY_BYTES_MAX).contains(&key.len()) && (self.is_key_text)(key) {
            return Ok(());
        }
        Err(rules::invalid(field, format!("1 to {KEY_BYTES_MAX} bytes of {}", self.key_text)))
    }

    /// Check the form of a key and the size of its value.
    pub(super) fn check_value(&self, key: &str, value: &[u8]) -> Result<(), Refusal> {
        self.check_key("key", key)?;
        if value.len() <= self.value_bytes {
            return Ok(());
        }
        let reason = format!("at most {} bytes, got {}", self.value_bytes, value.len());
        Err(rules::invalid("value", reason))
    }

    /// Check the key and the value of one write of a transaction.
    pub(super) fn check_write(&self, Write { key, value, .. }: &Write) -> Result<(), Refusal> {
        self.check_value(key, value.as_ref().map_or(&[], |value| &value.0))
    }

    /// Whether all keys, values and names in a command are within these limits.
    fn admit(&self, command: &Command) -> bool {
        let is_key = |key: &str| self.check_key("", key).is_ok();
        match command {
            Command::Put { key, value, .. } => self.check_value(key, &value.0).is_ok(),
            Command::Delete { key, .. }
            | Command::DeletePrefix { prefix: key }
            | Command::AcquireLock { name: key, .. } => is_key(key),
            Command::Transact { conditions, writes } => {
                conditions.iter().all(|condition| is_key(&condition.key))
                    && writes.iter().all(|write| self.check_write(write).is_ok())
            }
            Command::IfHeld { write, .. } => self.admit(write),
            Command::Batch { writes } => writes.iter().all(|write| self.admit(write)),
            _ => true,
        }
    }
}

impl State {
    /// Return the limits at the active feature level.
    pub(super) fn value_limits(&self) -> &'static ValueLimits {
        if self.feature_level >= STORE_LEVEL { &ValueLimits::FULL } else { &ValueLimits::SMALL }
    }

    /// Refuse a command whose keys or values need a higher feature level, with a refusal that says
    /// so. This is only for proposals: an entry of the log is refused as invalid instead.
    ///
    /// # Errors
    /// [`Refusal::FeatureLevelTooLow`].
    pub fn check_level_of_keys(&self, command: &Command) -> Result<(), Refusal> {
        let level = self.feature_level;
        if level >= STORE_LEVEL || ValueLimits::SMALL.admit(command) {
            return Ok(());
        }
        if !matches!(command, Command::Batch { .. }) && !ValueLimits::FULL.admit(command) {
            return Ok(()); // No level accepts it.
        }
        let command = "a value above 64 KiB, or a name with spaces or outside ASCII,".into();
        Err(Refusal::FeatureLevelTooLow { command, needed: STORE_LEVEL, level })
    }
}
