//! Watches of values for the program that embeds this server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Mutex as AsyncMutex;
use tokio_util::sync::CancellationToken;
use zlayer_core::state::{ValueCursor, ValueUpdates};
use zlayer_requests::answers::coordination::{KeyChange, ValuesPart};
use zlayer_requests::{AdminResponse, ChangedValue, ValueAnswer};

use super::state::Admin;

/// One watch of the embedding program.
#[derive(Default)]
pub struct Watch {
    /// `None` until the first part has been returned.
    cursor: AsyncMutex<Option<ValueCursor>>,
    closed: CancellationToken,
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
        let mut slot = self.cursor.lock().await;
        let Some(cursor) = slot.as_mut() else {
            let new =
                admin.common.state.with_state(|state| ValueCursor::new(state, prefix, seen, mark));
            return slot.insert(new).take_part();
        };
        let mut changes = admin.common.state.watch_values();
        loop {
            changes.borrow_and_update();
            admin.common.state.with_state(|state| cursor.follow(state));
            // The sender lives as long as the state.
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
        value: change.record.as_ref().map(|record| record.value.clone()),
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
        value: change.record.as_deref(),
    });
    AdminResponse::document(&ValuesPart {
        changes: changes.collect(),
        revision: part.revision,
        mark: part.mark,
        reset: part.reset,
        more: part.more,
    })
}
