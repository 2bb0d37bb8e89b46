//! Watches of values for the program that embeds this server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Mutex as AsyncMutex;
use tokio::sync::watch::Receiver;
use tokio_util::sync::CancellationToken;
use zlayer_core::record::Value;
use zlayer_core::state::{ValueCursor, ValueUpdates};
use zlayer_requests::answers::coordination::{KeyChange, ValueDocument, ValuesPart};
use zlayer_requests::{AdminResponse, ChangedValue, ValueAnswer};
use zlayer_server_sessions::prefix_watch::PrefixWatch;

use super::state::Admin;

/// One watch of the embedding program.
#[derive(Default)]
pub struct Watch {
    /// `None` until the first part has been returned.
    position: AsyncMutex<Option<Position>>,
    closed: CancellationToken,
}

/// How far a watch has read, and what wakes it.
struct Position {
    cursor: ValueCursor,
    subscription: PrefixWatch,
    changes: Receiver<u64>,
}

/// The open watches, by the number that the program gave them.
#[derive(Default)]
pub struct Watches(Mutex<HashMap<u64, Arc<Watch>>>);

impl Watches {
    fn all(&self) -> MutexGuard<'_, HashMap<u64, Arc<Watch>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the watch with this number, creating it if needed.
    pub fn get(&self, number: u64) -> Arc<Watch> {
        Arc::clone(self.all().entry(number).or_default())
    }

    /// Close a watch, and cancel its pending wait.
    pub fn close(&self, number: u64) {
        if let Some(watch) = self.all().remove(&number) {
            watch.closed.cancel();
        }
    }
}

impl Watch {
    /// Wait for the next part; `None` once the watch is closed. The arguments are used only for the
    /// first part, which is returned immediately.
    pub async fn next(
        &self,
        admin: &Admin,
        prefix: String,
        seen: u64,
        mark: u64,
    ) -> Option<ValueUpdates> {
        self.closed.run_until_cancelled(self.next_part(admin, prefix, seen, mark)).await
    }

    async fn next_part(&self, admin: &Admin, prefix: String, seen: u64, mark: u64) -> ValueUpdates {
        let mut position = self.position.lock().await;
        let Some(Position { cursor, subscription, changes }) = position.as_mut() else {
            let state = &admin.common.state;
            let (subscription, changes) = PrefixWatch::new(state, &prefix);
            let cursor = state.with_state(|state| ValueCursor::new(state, prefix, seen, mark));
            return position.insert(Position { cursor, subscription, changes }).cursor.take_part();
        };
        loop {
            changes.borrow_and_update();
            subscription.follow(cursor);
            // The sender lives as long as the subscription.
            if cursor.has_news() || changes.changed().await.is_err() {
                return cursor.take_part();
            }
        }
    }
}

/// Convert a part to the format that a client gets.
pub fn changes(part: &ValueUpdates) -> AdminResponse {
    let changes = part.changes.iter().map(|change| ChangedValue {
        key: change.key.to_string(),
        value: change.record.as_ref().map(|record| Value(record.value().to_vec())),
        revision: change.revision,
    });
    let ValueUpdates { revision, reset, more, .. } = *part;
    ValueAnswer::Changes { changes: changes.collect(), revision, reset, more, reopened: false }
        .into()
}

/// Convert a part to JSON, for the HTTP API.
pub fn document(part: &ValueUpdates) -> AdminResponse {
    let changes = part.changes.iter().map(|change| KeyChange {
        key: change.key.to_string(),
        revision: change.revision,
        value: change.record.as_ref().map(|record| ValueDocument::new(record, part.expiry_time)),
    });
    AdminResponse::document(&ValuesPart {
        changes: changes.collect(),
        revision: part.revision,
        mark: part.mark,
        reset: part.reset,
        more: part.more,
    })
}
