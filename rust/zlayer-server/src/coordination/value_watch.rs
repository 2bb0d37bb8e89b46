//! Streams changes of values to a worker or client.

use std::mem;
use std::sync::Arc;

use tokio::sync::watch::Receiver;
use tonic::Status;
use zlayer_core::access::grant::Grant;
use zlayer_core::state::{ExpiryTime, ValueChange, ValueCursor, ValueUpdates};
use zlayer_raft::StateView;
use zlayer_server_sessions::prefix_watch::{PrefixWatch, WAKE_ALL_REVISIONS};
use zlayer_wire::v1;

use super::caller::Caller;
use super::values::message;
use super::watching::Cursor;

/// Number of revisions without a matching change after which a watch gets a progress notification,
/// so that it can resume from there on another server. An idle watch notices that when all watches
/// are woken.
const PROGRESS_REVISIONS: u64 = WAKE_ALL_REVISIONS / 2;

/// A caller's watch of values.
pub(super) struct ValueWatch {
    cursor: ValueCursor,
    subscription: PrefixWatch,
    /// The last revision that was sent to the caller.
    sent_revision: u64,
    /// The caller waits for the checksum (`mark`) of the revision that it started from.
    wants_mark: bool,
    /// The cursor has read all changes that the state had at the last poll.
    has_followed: bool,
    /// The state's count of changes other than value writes, when the caller's grant was last
    /// checked.
    checked: Option<u64>,
}

impl ValueWatch {
    /// Begin a watch. The receiver fires whenever it may have a response.
    pub(super) fn new(
        state: &Arc<StateView>,
        request: v1::WatchValuesRequest,
    ) -> (Self, Receiver<u64>) {
        let v1::WatchValuesRequest { prefix, after_revision, after_mark } = request;
        let (subscription, changes) = PrefixWatch::new(state, &prefix);
        let mark = after_mark.unwrap_or(0);
        let cursor =
            state.with_state(|state| ValueCursor::new(state, prefix, after_revision, mark));
        let wants_mark = after_mark.is_some();
        let watch = Self {
            cursor,
            subscription,
            sent_revision: after_revision,
            wants_mark,
            has_followed: false,
            checked: None,
        };
        (watch, changes)
    }

    /// Check that the caller may still read the watched keys. Writes of values can't change grants,
    /// so they cause no new check.
    fn check(&mut self, caller: &Caller) -> Result<(), Status> {
        let other_changes = Some(caller.sessions.common.state.other_changes());
        if self.checked != other_changes {
            caller.check_now(Grant::ReadValues(self.cursor.prefix().to_owned()))?;
            self.checked = other_changes;
        }
        Ok(())
    }
}

impl Cursor for ValueWatch {
    type Response = v1::WatchValuesResponse;

    fn next(&mut self, caller: &Caller) -> Result<Option<Self::Response>, Status> {
        let wants_mark = mem::take(&mut self.wants_mark);
        if !wants_mark {
            // The cursor reads no new changes while earlier ones are still unsent.
            self.has_followed = !self.cursor.has_news();
            self.subscription.follow(&mut self.cursor);
        }
        self.check(caller)?;
        let is_early =
            self.cursor.revision() < self.sent_revision.saturating_add(PROGRESS_REVISIONS);
        if !wants_mark && !self.cursor.has_news() && is_early {
            return Ok(None);
        }
        let ValueUpdates { changes, revision, mark, reset, more, expiry_time } =
            self.cursor.take_part();
        self.sent_revision = revision;
        let changes = changes.iter().map(|change| change_message(change, expiry_time)).collect();
        Ok(Some(v1::WatchValuesResponse { changes, revision, reset, more, mark }))
    }

    fn is_caught_up(&self) -> bool {
        self.has_followed && !self.cursor.has_news()
    }
}

/// Convert a change of a value.
fn change_message(change: &ValueChange, time: ExpiryTime) -> v1::ValueChange {
    let value = change.record.as_ref().map(|record| message(record, time));
    let deleted = value.is_none();
    let value = value.unwrap_or_else(|| v1::Value {
        key: change.key.to_string(),
        revision: change.revision,
        ..Default::default()
    });
    v1::ValueChange { value: Some(value), deleted }
}
