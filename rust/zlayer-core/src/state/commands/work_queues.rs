//! Rules of work queues.
//!
//! An item is a value, whose key says what stage it is in. A claim holds the queue's lock, so it
//! waits, is renewed, expires and fences writes as any holder of a lock does.
//!
//! ```text
//! QUEUE/ready:ID.ATTEMPTS      waits for a claim; the smallest id is next
//! QUEUE/offer:FENCE.ATTEMPTS   was handed to a waiter, which may have died and must accept it
//! QUEUE/taken:FENCE.ATTEMPTS   is being worked on; this attempt has been counted
//! QUEUE/aside:ID.ATTEMPTS      has used up its attempts
//! ```
//!
//! An item's id is the revision that created it. All its keys have the same length, so only a new
//! item needs room in the store.

use super::values::WriteRef;
use crate::command::{HeldLock, Outcome, Refusal};
use crate::names::work_queues::claims_lock;
use crate::record::{ValueMeta, ValueRecord};
use crate::state::control_state::{Applied, State};
use crate::state::limits::QUEUE_NAME_BYTES_MAX;
use crate::state::rules;

const READY: &str = "ready";
const OFFERED: &str = "offer";
const TAKEN: &str = "taken";
const SET_ASIDE: &str = "aside";

/// The highest count of attempts that fits into a key.
const ATTEMPTS_COUNTED_MAX: u32 = 9_999;

/// A stored item.
struct Item {
    record: ValueRecord,
    attempts: u32,
}

impl Item {
    fn id(&self) -> u64 {
        self.record.created_revision()
    }
}

/// Return an item's key without its attempts. `number` is its id, or the fence of its claim.
fn key_prefix(queue: &str, stage: &str, number: u64) -> String {
    format!("{queue}{stage}:{number:020}.")
}

fn key(queue: &str, stage: &str, number: u64, attempts: u32) -> String {
    format!("{}{:04}", key_prefix(queue, stage, number), attempts.min(ATTEMPTS_COUNTED_MAX))
}

/// Check that the keys of a queue's items are not too long.
pub(super) fn check_queue(queue: &str) -> Result<(), Refusal> {
    let name = queue.strip_suffix('/').unwrap_or_default();
    if (1..=QUEUE_NAME_BYTES_MAX).contains(&name.len()) {
        return Ok(());
    }
    Err(rules::invalid("queue", format!("a name of 1 to {QUEUE_NAME_BYTES_MAX} bytes, then `/`")))
}

impl State {
    /// Add an item, whose id is the revision of this write.
    pub(super) fn enqueue(&mut self, queue: &str, value: &[u8]) -> Applied {
        check_queue(queue)?;
        let key = self.delivery_key(queue, self.applied_index, 0);
        self.value_limits().check_value(&key, value)?;
        self.write(&[WriteRef { key: &key, value: Some(value), ..WriteRef::default() }])?;
        self.admit_next_claim(queue);
        Ok(self.updated(0, None))
    }

    /// Delete a claimed item, and end its claim.
    pub(super) fn complete_item(&mut self, queue: &str, fence: u64) -> Applied {
        let claim = HeldLock { name: claims_lock(queue), fence };
        self.check_held(&claim)?;
        if let Some(item) = self.item(queue, TAKEN, fence) {
            self.write(&[WriteRef { key: item.record.key(), ..WriteRef::default() }])?;
        }
        self.release_lock(&claim);
        Ok(self.updated(0, None))
    }

    /// Deliver an item that was set aside again, with all its attempts.
    pub(super) fn put_item_back(&mut self, queue: &str, id: u64) -> Outcome {
        let Some(item) = self.item(queue, SET_ASIDE, id) else {
            return Outcome::Updated { revision: 0, counter: 0, expires_ms: None };
        };
        self.deliver(queue, &Item { attempts: 0, ..item });
        self.updated(0, None)
    }

    /// Return whether a new claim would get an item.
    pub(super) fn has_ready_item(&self, queue: &str) -> bool {
        self.next_ready_item(queue).is_some()
    }

    /// Give the next item to the claim that has just joined the queue's lock as its only waiter.
    pub(super) fn take_ready_item(&mut self, queue: &str, fence: u64) {
        if let Some(item) = self.next_ready_item(queue) {
            self.move_item(&item, &key(queue, TAKEN, fence, item.attempts + 1));
            self.admit_next_claim(queue);
        }
    }

    /// Count an attempt at the item that was offered to a claim, unless that has been done.
    pub(super) fn accept_item(&mut self, queue: &str, fence: u64) {
        if let Some(item) = self.item(queue, OFFERED, fence) {
            self.move_item(&item, &key(queue, TAKEN, fence, item.attempts + 1));
        }
    }

    /// Deliver the item of a claim that has ended again, or set it aside.
    pub(in crate::state) fn return_item(&mut self, queue: &str, fence: u64, attempts_max: u32) {
        match self.item(queue, TAKEN, fence) {
            Some(item) if item.attempts >= attempts_max => {
                self.move_item(&item, &key(queue, SET_ASIDE, item.id(), item.attempts));
            }
            taken => {
                if let Some(item) = taken.or_else(|| self.item(queue, OFFERED, fence)) {
                    self.deliver(queue, &item);
                }
            }
        }
    }

    fn deliver(&mut self, queue: &str, item: &Item) {
        self.move_item(item, &self.delivery_key(queue, item.id(), item.attempts));
        self.admit_next_claim(queue);
    }

    /// Return the key that offers an item to the first waiter, or else makes it ready.
    fn delivery_key(&self, queue: &str, id: u64, attempts: u32) -> String {
        let claims = self.lock(&claims_lock(queue));
        match claims.and_then(|claims| claims.requests().nth(claims.holders)) {
            Some((fence, _)) => key(queue, OFFERED, fence, attempts),
            None => key(queue, READY, id, attempts),
        }
    }

    /// Make the first waiter a holder, if there is one.
    fn admit_next_claim(&mut self, queue: &str) {
        let name = claims_lock(queue);
        if let Some(claims) = self.lock(&name).filter(|claims| claims.waiter_count() > 0) {
            self.set_holders(&name, claims.holders + 1);
        }
    }

    fn move_item(&mut self, Item { record: before, .. }: &Item, key: &str) {
        let revision = self.applied_index;
        let meta = ValueMeta { revision, changed_ms: self.now, ..before.meta() };
        let record = ValueRecord::new(key, before.value(), &meta);
        self.digest.fold(&(before.key(), key));
        self.values.remove(before, revision);
        self.values.insert(&record);
    }

    fn next_ready_item(&self, queue: &str) -> Option<Item> {
        self.first_item(queue, &format!("{queue}{READY}:"))
    }

    fn item(&self, queue: &str, stage: &str, number: u64) -> Option<Item> {
        self.first_item(queue, &key_prefix(queue, stage, number))
    }

    /// Return the first item with this prefix. Keys of another form are not items.
    fn first_item(&self, queue: &str, prefix: &str) -> Option<Item> {
        let key_bytes = key(queue, READY, 0, 0).len();
        self.values(prefix, "").filter(|record| record.key().len() == key_bytes).find_map(
            |record| {
                let attempts: u16 = record.key().rsplit_once('.')?.1.parse().ok()?;
                Some(Item { record: record.clone(), attempts: attempts.into() })
            },
        )
    }
}
