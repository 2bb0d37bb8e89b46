//! Rules of the writes that involve expiry, counters or work queues.

use std::collections::BTreeMap;

use super::values::WriteRef;
use crate::command::{Condition, HeldLock, Outcome, Refusal, ValueUpdate, Write};
use crate::record::ValueRecord;
use crate::state::control_state::{Applied, State};
use crate::state::limits::VALUE_TTL_MS_MAX;
use crate::state::rules;
use crate::state::value_expiry::ExpiryTime;

/// Maximum number of expired keys that one entry removes: about a millisecond of work.
const REMOVALS_MAX: usize = 512;

impl State {
    /// Apply a write at the leader's expiry time, if each lock is held.
    pub(in crate::state) fn update_values(
        &mut self,
        now_ms: u64,
        if_held: &[HeldLock],
        update: &ValueUpdate,
    ) -> Applied {
        let now_ms = self.advanced_time(now_ms)?;
        if_held.iter().try_for_each(|lock| self.check_held(lock))?;
        if let Some(key) = update.touched().key {
            self.value_limits().check_key("key", key)?;
        }
        let outcome = match update {
            ValueUpdate::Transact { conditions, writes, ttls_ms } => {
                self.transact_with_ttls(now_ms, conditions, writes, ttls_ms)
            }
            ValueUpdate::Increment { key, by, ttl_ms } => {
                self.increment(key, *by, deadline(key, now_ms, *ttl_ms)?)
            }
            ValueUpdate::Expire { key, ttl_ms, if_revision } => {
                self.set_deadline(key, deadline(key, now_ms, *ttl_ms)?, *if_revision)
            }
            ValueUpdate::Enqueue { queue, value } => self.enqueue(queue, &value.0),
            ValueUpdate::Complete { queue, fence } => self.complete_item(queue, *fence),
            ValueUpdate::PutBack { queue, id } => Ok(self.put_item_back(queue, *id)),
        }?;
        self.set_expiry_time(ExpiryTime { now_ms, ..self.values.time });
        Ok(outcome)
    }

    /// Advance the expiry time, and remove some of the keys that have expired.
    pub(in crate::state) fn expire_values(&mut self, time: ExpiryTime) -> Applied {
        let now_ms = self.advanced_time(time.now_ms)?;
        self.set_expiry_time(ExpiryTime { now_ms, ..time });
        let expired = self.values.due_between(0, now_ms).take(REMOVALS_MAX);
        let mut expired: Vec<_> = expired.cloned().collect();
        expired.sort_unstable();
        self.delete_all(&expired);
        Ok(Outcome::Done)
    }

    /// Return the expiry time after an entry with `now_ms`. It never goes back.
    fn advanced_time(&self, now_ms: u64) -> Result<u64, Refusal> {
        if now_ms == 0 {
            return Err(rules::invalid("now_ms", "the leader has not filled it in"));
        }
        Ok(now_ms.max(self.values.time.now_ms))
    }

    fn set_expiry_time(&mut self, time: ExpiryTime) {
        self.values.time = time;
        self.digest.fold(&time);
    }

    fn transact_with_ttls(
        &mut self,
        now_ms: u64,
        conditions: &[Condition],
        writes: &[Write],
        ttls_ms: &BTreeMap<String, u64>,
    ) -> Applied {
        self.check_transaction(conditions, writes)?;
        let mut writes: Vec<_> = writes.iter().map(WriteRef::from).collect();
        for (key, ttl_ms) in ttls_ms {
            let write = writes.iter_mut().find(|write| write.key == key && write.value.is_some());
            let Some(write) = write else {
                let reason = format!("the transaction puts no key {:?}", rules::cut(key, 64));
                return Err(rules::invalid("ttl", reason));
            };
            write.deadline_ms = deadline(key, now_ms, Some(*ttl_ms))?;
        }
        self.write(&writes)?;
        Ok(self.updated(0, None))
    }

    /// Add to a counter. Only a new key gets `deadline_ms`.
    fn increment(&mut self, key: &str, by: i64, deadline_ms: Option<u64>) -> Applied {
        let before = self.value(key);
        let counter = before.map_or(Some(0), |record| parse_counter(record.value()));
        let counter = counter.ok_or_else(|| Refusal::NotACounter { key: key.to_owned() })?;
        let counter = counter.checked_add(by);
        let counter = counter.ok_or_else(|| Refusal::CounterOverflow { key: key.to_owned() })?;
        let deadline_ms = before.map_or(deadline_ms, ValueRecord::deadline_ms);
        let binding = before.and_then(ValueRecord::binding);
        let text = counter.to_string();
        let value = Some(text.as_bytes());
        self.write(&[WriteRef { key, value, binding: binding.as_ref(), deadline_ms }])?;
        Ok(self.updated(counter, deadline_ms))
    }

    fn set_deadline(
        &mut self,
        key: &str,
        deadline_ms: Option<u64>,
        if_revision: Option<u64>,
    ) -> Applied {
        self.check_revision(key, if_revision)?;
        let Some(before) = self.value(key).cloned() else {
            return Ok(Outcome::Updated { revision: 0, counter: 0, expires_ms: None });
        };
        let binding = before.binding();
        let value = Some(before.value());
        self.write(&[WriteRef { key, value, binding: binding.as_ref(), deadline_ms }])?;
        Ok(self.updated(0, deadline_ms))
    }

    pub(super) fn updated(&self, counter: i64, deadline_ms: Option<u64>) -> Outcome {
        let expires_ms = deadline_ms.map(|deadline| self.values.time.to_unix(deadline));
        Outcome::Updated { revision: self.applied_index, counter, expires_ms }
    }
}

/// Return the deadline of a key that gets this TTL now.
fn deadline(key: &str, now_ms: u64, ttl_ms: Option<u64>) -> Result<Option<u64>, Refusal> {
    if ttl_ms.is_some_and(|ttl_ms| !(1..=VALUE_TTL_MS_MAX).contains(&ttl_ms)) {
        return Err(Refusal::InvalidTtl { key: key.to_owned() });
    }
    Ok(ttl_ms.map(|ttl_ms| now_ms.saturating_add(ttl_ms)))
}

/// Read a counter. Only the form that an increment writes is accepted, so not `+1` or `007`.
fn parse_counter(value: &[u8]) -> Option<i64> {
    let text = str::from_utf8(value).ok()?;
    text.parse().ok().filter(|counter: &i64| counter.to_string() == text)
}
