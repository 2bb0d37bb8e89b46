//! Rules of keys and values: a small store with transactions.

use std::collections::BTreeSet;
use std::ops::Bound;

use crate::command::{Command, Condition, HeldLock, Outcome, Refusal, Write};
use crate::project::DEFAULT;
use crate::record::{Binding, Liveness, Value, ValueMeta, ValueRecord};
use crate::state::control_state::{Applied, State};
use crate::state::rules;
use crate::state::shared_store::SharedStore;
use crate::state::value_changes::ValueChange;

/// Maximum number of conditions, and of writes, of one transaction.
pub const TRANSACTION_MAX: usize = 128;

/// One change of a transaction, borrowed.
#[derive(Default)]
pub(super) struct WriteRef<'a> {
    pub(super) key: &'a str,
    /// `None` deletes the key.
    pub(super) value: Option<&'a [u8]>,
    pub(super) binding: Option<&'a Binding>,
    pub(super) deadline_ms: Option<u64>,
}

impl<'a> From<&'a Write> for WriteRef<'a> {
    fn from(Write { key, value, binding }: &'a Write) -> Self {
        let value = value.as_ref().map(|value| value.0.as_slice());
        Self { key, value, binding: binding.as_ref(), deadline_ms: None }
    }
}

impl State {
    pub(in crate::state) fn put(
        &mut self,
        key: &str,
        value: &Value,
        if_revision: Option<u64>,
    ) -> Applied {
        self.value_limits().check_value(key, &value.0)?;
        if if_revision.is_some() {
            self.check_revision(key, if_revision)?;
        }
        self.write(&[WriteRef { key, value: Some(&value.0), ..WriteRef::default() }])
    }

    pub(in crate::state) fn delete(&mut self, key: &str, if_revision: Option<u64>) -> Applied {
        self.value_limits().check_key("key", key)?;
        let revision = self.check_revision(key, if_revision)?;
        self.write(&[WriteRef { key, ..WriteRef::default() }])?;
        Ok(Outcome::Written { revision })
    }

    pub(in crate::state) fn transact(
        &mut self,
        conditions: &[Condition],
        writes: &[Write],
    ) -> Applied {
        self.check_transaction(conditions, writes)?;
        self.write(&writes.iter().map(WriteRef::from).collect::<Vec<_>>())
    }

    /// Check the form of a transaction, and that its conditions hold.
    pub(super) fn check_transaction(
        &self,
        conditions: &[Condition],
        writes: &[Write],
    ) -> Result<(), Refusal> {
        for (field, count) in [("conditions", conditions.len()), ("writes", writes.len())] {
            if count > TRANSACTION_MAX {
                return Err(rules::invalid(
                    field,
                    format!("at most {TRANSACTION_MAX}, got {count}"),
                ));
            }
        }
        let mut keys = BTreeSet::new();
        for write in writes {
            self.value_limits().check_write(write)?;
            if !keys.insert(&write.key) {
                return Err(rules::invalid("writes", format!("{} is there twice", write.key)));
            }
        }
        for Condition { key, revision } in conditions {
            self.value_limits().check_key("key", key)?;
            self.check_revision(key, Some(*revision))?;
        }
        Ok(())
    }

    pub(in crate::state) fn delete_prefix(&mut self, prefix: &str) -> Applied {
        // An empty prefix is refused: an unset variable must not delete the whole store.
        self.value_limits().check_key("prefix", prefix)?;
        let records: Vec<_> = self.values(prefix, "").cloned().collect();
        self.delete_all(&records);
        Ok(Outcome::Deleted { count: records.len() as u64 })
    }

    /// Apply a write of values if each lock is held with its fence.
    pub(in crate::state) fn write_if_held(
        &mut self,
        lock: &HeldLock,
        also_held: &[HeldLock],
        write: &Command,
    ) -> Applied {
        let (Command::Put { .. }
        | Command::Delete { .. }
        | Command::Transact { .. }
        | Command::DeletePrefix { .. }) = write
        else {
            return Err(rules::invalid("write", "must be a write of values"));
        };
        std::iter::once(lock).chain(also_held).try_for_each(|lock| self.check_held(lock))?;
        self.apply_command(write, "")
    }

    /// Check that a lock is held with this fence. A waiter's fence does not count.
    pub(super) fn check_held(&self, HeldLock { name, fence }: &HeldLock) -> Result<(), Refusal> {
        self.value_limits().check_key("if_held", name)?;
        if self.lock(name).is_none_or(|lock| !lock.is_held_with(*fence)) {
            return Err(Refusal::LockNotHeld { name: name.clone(), fence: *fence });
        }
        Ok(())
    }

    /// Return a key's revision, or a refusal if it differs from `expected`.
    pub(super) fn check_revision(&self, key: &str, expected: Option<u64>) -> Result<u64, Refusal> {
        let revision = self.value(key).map_or(0, ValueRecord::revision);
        if expected.is_some_and(|expected| expected != revision) {
            return Err(Refusal::RevisionMismatch { key: key.to_owned(), revision });
        }
        Ok(revision)
    }

    /// Apply all writes, or none if a limit would be exceeded or a binding's lease or lock has
    /// ended.
    pub(super) fn write(&mut self, writes: &[WriteRef<'_>]) -> Applied {
        let mut count = self.values.records.len();
        let mut bytes = self.values.bytes;
        for WriteRef { key, value, binding, .. } in writes {
            if let Some(before) = self.values.stored(key) {
                count -= 1;
                bytes -= before.size();
            }
            if let Some(value) = value {
                count += 1;
                bytes += key.len() + value.len();
            }
            if let Some(binding) = binding
                && !self.is_binding_alive(binding)
            {
                let target = match binding {
                    Binding::Node(id) => format!("the lease of node {id}"),
                    Binding::Lock { name, fence } => format!("lock {name} (fence {fence})"),
                };
                return Err(Refusal::BindingEnded { key: (*key).to_owned(), to: target });
            }
        }
        let limits = self.value_limits();
        if (count > limits.keys || bytes > limits.bytes)
            && let Some(first) = writes.iter().find(|write| write.value.is_some())
        {
            self.check_value_capacity(self.project_of_key(first.key), count, bytes)?;
        }
        for write in writes {
            self.write_one(write);
        }
        Ok(Outcome::Written { revision: self.applied_index })
    }

    /// Check that a project may grow the store to `count` keys and `bytes` bytes.
    fn check_value_capacity(
        &self,
        project: &str,
        count: usize,
        bytes: usize,
    ) -> Result<(), Refusal> {
        let limits = self.value_limits();
        let keys = SharedStore { what: "keys", limit: limits.keys, used: self.value_count() };
        let sizes =
            SharedStore { what: "bytes of values", limit: limits.bytes, used: self.values.bytes };
        let more_keys = count.saturating_sub(keys.used);
        let more_bytes = bytes.saturating_sub(sizes.used);
        if self.projects.is_empty() {
            // `default` has all keys, so a refusal needs no search.
            keys.admit(self.feature_level, more_keys, [keys.used])?;
            return sizes.admit(self.feature_level, more_bytes, [sizes.used]);
        }
        let prefix = if project == DEFAULT { "" } else { project };
        let held = || {
            let records = self.values.stored_with_prefix(prefix);
            records.filter(|record| self.project_of_key(record.key()) == project)
        };
        keys.admit(self.feature_level, more_keys, held().map(|_| 1))?;
        sizes.admit(self.feature_level, more_bytes, held().map(ValueRecord::size))
    }

    fn write_one(&mut self, &WriteRef { key, value, binding, deadline_ms }: &WriteRef<'_>) {
        let revision = self.applied_index;
        let Some(value) = value else {
            if let Some(before) = self.values.stored(key).cloned() {
                self.digest.fold(&(key, before.revision()));
                self.values.remove(&before, revision);
            }
            return;
        };
        let meta = ValueMeta {
            revision,
            created_revision: self.value(key).map_or(revision, ValueRecord::created_revision),
            changed_ms: self.now,
            binding: binding.cloned(),
            deadline_ms,
        };
        let record = ValueRecord::new(key, value, &meta);
        self.digest.fold(&record);
        self.values.insert(&record);
    }

    /// Whether the lease or lock still exists, so that a value can be bound to it.
    pub(in crate::state) fn is_binding_alive(&self, binding: &Binding) -> bool {
        match binding {
            Binding::Node(id) => self
                .node(*id)
                .is_some_and(|node| matches!(node.liveness, Liveness::Ready | Liveness::Suspect)),
            Binding::Lock { name, fence } => {
                self.lock(name).is_some_and(|lock| lock.is_held_with(*fence))
            }
        }
    }

    /// Delete the values that are bound to a lease or lock that has just ended.
    pub(in crate::state) fn delete_bound(&mut self, ended: &Binding) {
        self.delete_all(&self.values.bound_to(ended));
    }

    /// Delete any number of stored records, which must be sorted.
    pub(super) fn delete_all(&mut self, records: &[ValueRecord]) {
        self.values.remove_all(records, self.applied_index);
        for record in records {
            self.digest.fold(&(record.key(), record.revision()));
        }
    }

    /// Return a key's record.
    pub fn value(&self, key: &str) -> Option<&ValueRecord> {
        self.values.stored(key).filter(|record| !record.is_due(self.values.time.now_ms))
    }

    /// Return the records whose key begins with `prefix` and is after `after`, in order.
    pub fn values<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = &'a ValueRecord> {
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let records = self.values.records.range_from(from.map(str::as_bytes));
        records
            .map(|(record, ())| record)
            .take_while(move |record| record.has_prefix(prefix))
            .filter(|record| !record.is_due(self.values.time.now_ms))
    }

    /// Return the index of the last entry that changed the values. After a restart, the result may
    /// be higher.
    pub fn values_revision(&self) -> u64 {
        self.values.changes.revision()
    }

    /// Return the changes after `revision` of the keys that begin with `prefix`, oldest first;
    /// `None` if some of them may no longer be retained.
    pub fn value_changes<'a>(
        &'a self,
        prefix: &'a str,
        revision: u64,
    ) -> Option<impl Iterator<Item = &'a ValueChange>> {
        self.values.changes.since(prefix, revision)
    }

    /// Return the number of stored keys.
    pub fn value_count(&self) -> usize {
        self.values.records.len()
    }
}
