//! The cursor of a watch: its position in the history of values, and the changes that are still to
//! be sent.
//!
//! A revision alone does not say what a reader has: a cluster that is restored from a copy of its data folder gives out the
//! same revisions again. So a position has a *mark*, too: the sum of the checksums of the watched records. It covers only
//! what the reader may see, and is the same on every server.

use std::collections::VecDeque;
use std::mem;

use super::control_state::State;
use super::limits::STREAM_PART_BYTES;
use super::value_changes::{ValueChange, checksum};
use super::value_expiry::ExpiryTime;
use super::value_listing::ValueListing;
use crate::record::{Binding, ValueRecord};

/// The mark (checksum of the watched records) when there are no records. It is not 0, because 0
/// means that a reader has no mark.
const EMPTY_MARK: u64 = 1;

/// Bytes that are counted for a change in addition to its strings. This is more than its numbers
/// and tags take in a message.
const CHANGE_BYTES: usize = 96;

/// One batch of updates for a watch.
#[derive(Debug, Clone, Default)]
pub struct ValueUpdates {
    /// The changes, oldest first.
    pub changes: Vec<ValueChange>,
    /// Revision up to which the reader has all changes once the last part has arrived.
    pub revision: u64,
    /// Checksum of the watched values at that revision; 0 while `more` is true.
    pub mark: u64,
    /// The reader must discard what it has: a full listing starts here.
    pub reset: bool,
    /// The next part continues this one.
    pub more: bool,
    /// Tells when the records expire.
    pub expiry_time: ExpiryTime,
}

/// Position of a watch of the values whose keys begin with a prefix.
#[derive(Debug)]
pub struct ValueCursor {
    prefix: String,
    revision: u64,
    mark: u64,
    /// The next part begins a listing.
    reset: bool,
    listing: Option<ValueListing>,
    changes: VecDeque<ValueChange>,
    expiry_time: ExpiryTime,
}

impl ValueCursor {
    /// Start a watch for a reader that has all changes up to `revision`. `mark` is the mark that it
    /// received with that revision, or 0.
    ///
    /// The watch starts with a full listing if `revision` is 0, too old, or from another history.
    /// `state` must have everything that was committed when the reader asked.
    pub fn new(state: &State, prefix: String, revision: u64, mark: u64) -> Self {
        let changes = VecDeque::new();
        let expiry_time = state.expiry_time();
        let mut cursor =
            Self { prefix, revision, mark, reset: false, listing: None, changes, expiry_time };
        match cursor.checksum_at_cursor(state) {
            Some(local_mark) if mark == 0 || mark == local_mark => cursor.mark = local_mark,
            _ => cursor.begin_listing(state),
        }
        cursor
    }

    /// Return the mark (checksum of the watched records) that `state` had at the cursor's revision;
    /// `None` if its history of changes does not cover that revision.
    fn checksum_at_cursor(&self, state: &State) -> Option<u64> {
        if self.revision == 0 || self.revision > state.applied_index() {
            return None;
        }
        let since = state.value_changes(&self.prefix, self.revision)?;
        let stored = state.values.stored_with_prefix(&self.prefix);
        let now = stored.map(checksum).fold(EMPTY_MARK, u64::wrapping_add);
        Some(since.fold(now, |mark, change| mark.wrapping_sub(change.mark_step)))
    }

    fn begin_listing(&mut self, state: &State) {
        self.listing = Some(ValueListing::with_expired(state, &self.prefix));
        self.revision = state.applied_index();
        self.mark = EMPTY_MARK;
        self.reset = true;
    }

    /// Return the prefix of the watched keys.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Return the revision up to which changes have been collected.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Return whether there is something to send.
    pub fn has_news(&self) -> bool {
        self.listing.is_some() || !self.changes.is_empty()
    }

    /// Move on to `revision`, up to which the caller knows that no watched key has changed. Call it
    /// only while there is nothing to send.
    pub fn skip_to(&mut self, revision: u64) {
        self.revision = self.revision.max(revision);
    }

    /// Collect the state's new changes, unless earlier ones are still waiting to be sent.
    pub fn follow(&mut self, state: &State) {
        if self.has_news() {
            return;
        }
        self.expiry_time = state.expiry_time();
        let since = state.value_changes(&self.prefix, self.revision);
        let Some(changes) = since.map(|since| since.cloned().collect()) else {
            return self.begin_listing(state);
        };
        self.changes = changes;
        self.revision = self.revision.max(state.values_revision());
    }

    /// Take the next part, of at most [`STREAM_PART_BYTES`]. If nothing has changed, it carries
    /// only the position.
    pub fn take_part(&mut self) -> ValueUpdates {
        let mut bytes = 0;
        let mut fits = |change: &ValueChange| {
            let is_first = bytes == 0;
            bytes += message_bytes(change);
            is_first || bytes <= STREAM_PART_BYTES
        };
        let mut changes: Vec<_> = if let Some(listing) = &mut self.listing {
            listing.take_part(|record| Some(ValueChange::put(record, None)).filter(&mut fits))
        } else {
            let count = self.changes.iter().take_while(|change| fits(change)).count();
            self.changes.drain(..count).collect()
        };
        self.mark =
            changes.iter().fold(self.mark, |mark, change| mark.wrapping_add(change.mark_step));
        if self.listing.is_some() {
            // The mark covers expired keys until their removal, but the reader must not see them.
            let is_expired = |record: &ValueRecord| record.is_due(self.expiry_time.now_ms);
            changes.retain(|change| !change.record.as_ref().is_some_and(is_expired));
        }
        self.listing.take_if(|listing| listing.is_finished());
        let more = self.has_news();
        let mark = if more { 0 } else { self.mark };
        ValueUpdates {
            changes,
            revision: self.revision,
            mark,
            reset: mem::take(&mut self.reset),
            more,
            expiry_time: self.expiry_time,
        }
    }
}

fn message_bytes(change: &ValueChange) -> usize {
    let lock = match change.record.as_ref().and_then(ValueRecord::binding) {
        Some(Binding::Lock { name, .. }) => name.len(),
        Some(Binding::Node(_)) | None => 0,
    };
    change.bytes() + lock + CHANGE_BYTES
}
