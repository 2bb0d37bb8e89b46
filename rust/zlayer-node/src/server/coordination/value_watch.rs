//! A watch of values: a position in the latest changes.

use std::collections::VecDeque;
use std::mem;

use tonic::Status;
use zlayer_core::grant::Grant;
use zlayer_core::state::{ValueChange, ValuesNews};
use zlayer_wire::v1;

use super::caller::Caller;
use super::message_budget::MessageBudget;
use super::values::message;
use super::watching::Cursor;

/// Revisions without a change for a watch after which it is told of them all the same, so that it can go on from there with
/// another server. Chosen: some of the changes that are kept.
const PROGRESS_REVISIONS: u64 = 2_000;

/// Position of a watch.
pub(super) struct ValueCursor {
    prefix: String,
    /// Revision up to which all changes were looked at; 0: none.
    seen: u64,
    /// Revision that the caller has heard of.
    told: u64,
    /// Changes up to `seen` that are still to be sent. Their records are the state's own.
    left: VecDeque<ValueChange>,
    /// The next response begins anew.
    reset: bool,
}

impl ValueCursor {
    pub(super) fn new(prefix: String, after_revision: u64) -> Self {
        let left = VecDeque::new();
        Self { prefix, seen: after_revision, told: after_revision, left, reset: false }
    }

    /// Return the next response, with as many of the changes as fit.
    fn part(&mut self) -> v1::WatchValuesResponse {
        let mut room = MessageBudget::default();
        let mut changes = Vec::new();
        while let Some(next) = self.left.front().map(change_message)
            && room.takes(&next)
        {
            self.left.pop_front();
            changes.push(next);
        }
        let (revision, reset) = (self.seen, mem::take(&mut self.reset));
        v1::WatchValuesResponse { changes, revision, reset, more: !self.left.is_empty() }
    }
}

impl Cursor for ValueCursor {
    type Response = v1::WatchValuesResponse;

    fn next(&mut self, caller: &Caller) -> Result<Option<Self::Response>, Status> {
        caller.check_now(Grant::ReadValues(self.prefix.clone()))?;
        if self.left.is_empty() {
            let state = &caller.shared.state;
            let ValuesNews { changes, revision, reset } =
                state.with_state(|state| state.values_since(&self.prefix, self.seen));
            self.seen = revision;
            let is_early = revision < self.told.saturating_add(PROGRESS_REVISIONS);
            if changes.is_empty() && !reset && is_early {
                return Ok(None);
            }
            (self.told, self.reset, self.left) = (revision, reset, changes.into());
        }
        Ok(Some(self.part()))
    }
}

/// Convert a change of a value.
fn change_message(change: &ValueChange) -> v1::ValueChange {
    let value = change.record.as_ref().map(|record| message(record));
    let deleted = value.is_none();
    let value = value.unwrap_or_else(|| v1::Value {
        key: change.key.to_string(),
        revision: change.revision,
        ..Default::default()
    });
    v1::ValueChange { value: Some(value), deleted }
}

#[cfg(test)]
mod tests {
    use zlayer_wire::Message as _;

    use super::*;

    /// The responses to these changes.
    fn parts(changes: Vec<ValueChange>) -> Vec<v1::WatchValuesResponse> {
        let mut cursor = ValueCursor::new(String::new(), 7);
        (cursor.reset, cursor.left) = (true, changes.into());
        let mut parts = vec![cursor.part()];
        while parts.last().is_some_and(|part| part.more) {
            parts.push(cursor.part());
        }
        parts
    }

    #[test]
    fn a_long_list_is_split_and_only_the_last_part_ends_it() {
        assert_eq!(parts(Vec::new()).len(), 1, "an empty reset is told, too");
        let change = |key: String| ValueChange { revision: 7, key: key.into(), record: None };
        let key = "k".repeat(1_000);
        let long = parts((0..300).map(|n| change(format!("{key}{n}"))).collect());
        let flags: Vec<_> =
            long.iter().map(|part| (part.reset, part.more, part.revision)).collect();
        assert_eq!(flags, [(true, true, 7), (false, true, 7), (false, false, 7)]);
        assert_eq!(long.iter().map(|part| part.changes.len()).sum::<usize>(), 300);
        // What is around many short ones counts, too.
        let short = parts((0..30_000).map(|n| change(format!("{n}"))).collect());
        assert!(short.iter().all(|part| part.encoded_len() <= 130 * 1024));
    }
}
