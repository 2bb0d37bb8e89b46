//! The control state: the result of applying the log.
//!
//! ```text
//! log entry ──> apply ──> token rules │ node rules ──> records, events, rolling hash ──> outcome
//! ```
//!
//! A pure function of the entries: two servers that applied the same log hold equal states and equal
//! [`State::hash`]es. No clock is read; time is the entry's stamp, which goes back here only by
//! [`crate::command::Command::CorrectClock`], even if the leader's clock does. A refused command changes only the
//! position in the log and the time.

mod address_book;
mod apply;
mod assignment_index;
mod commands;
mod contents;
mod control_state;
mod digest;
mod events;
mod hostnames;
mod invariants;
mod key_index;
mod legacy_rules;
mod limits;
mod migration;
mod project_accounts;
mod record_event;
mod restore;
pub mod retention;
mod rules;
mod secret_references;
mod secret_totals;
mod shared_map;
mod shared_store;
mod snapshot;
#[cfg(test)]
mod tests;
mod value_changes;
mod value_cursor;
mod value_expiry;
mod value_limits;
mod value_listing;
mod value_reads;
mod value_store;
mod volume_review;

pub use crate::names::labels::LABELS_MAX;
pub use commands::api_tokens::{API_TOKENS_MAX, SecretHolder};
pub use commands::applications::check_names as check_release_names;
pub use commands::desired::{key_of as desired_key_of, other_changed_keys};
pub use commands::locks::{LOCK_WAITERS_MAX, LOCKS_MAX};
pub use commands::nodes::TRANSITIONS_MAX;
pub use commands::services::{SERVICES_MAX, refusal as service_refusal};
pub use commands::tokens::{TOKEN_KEPT_AFTER_MS, TOKEN_LIFE_MS_MAX, TOKENS_MAX};
pub use commands::values::TRANSACTION_MAX;
pub use commands::volumes::VolumeUse;
pub use contents::ContentsError;
pub use control_state::State;
pub use events::{
    ClassCount, EVENTS_KEPT_MAX, EVENTS_KEPT_MIN, EventsPage, EventsQuery, events_kept,
};
pub use key_index::KEYS_MAX;
pub use limits::{
    ANSWER_BYTES_MAX, KEY_BYTES_MAX, LOCK_TTL_MS_MAX, LOCK_TTL_MS_MIN, NODES_MAX, PAGE_BYTES,
    READ_KEYS_MAX, REQUEST_BYTES_MAX, SERVICES_BYTES_MAX, STREAM_PART_BYTES, TRANSACTION_BYTES_MAX,
    VALUE_BYTES_MAX, VALUE_TTL_MS_MAX, VALUES_BYTES_MAX, VALUES_MAX, limits_by_name,
};
pub use restore::{RESUME_MARGIN, RESUME_MARGIN_NODES, RESUME_MARGIN_SERVERS};
pub use rules::{PROFILE_TEXT_MAX, USES_MAX_LIMIT};
pub use shared_store::{SharedStore, share_of_disk};
pub use value_changes::ValueChange;
pub use value_cursor::{ValueCursor, ValueUpdates};
pub use value_expiry::ExpiryTime;
pub use value_listing::ValueListing;
pub use value_reads::{ValueRead, ValueReading};
pub use volume_review::VolumeWarning;
