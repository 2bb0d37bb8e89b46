//! Rules of keys and values: a small store with transactions.

use std::ops::Bound;

use zlayer_collections::SortedSet;

use crate::command::{Command, Condition, HeldLock, Outcome, Refusal, Write};
use crate::project::DEFAULT;
use crate::record::{Binding, Liveness, Value, ValueRecord};
use crate::state::control_state::{Applied, State};
use crate::state::limits::{VALUES_BYTES_MAX, VALUES_MAX};
use crate::state::rules;
use crate::state::shared_store::SharedStore;
use crate::state::value_changes::ValueChange;
use crate::state::value_store::{check_key, check_value, size};

/// Maximum number of conditions, and of writes, of one transaction.
pub const TRANSACTION_MAX: usize = 128;

/// One change of a transaction, borrowed.
struct WriteRef<'a> {
    key: &'a str,
    /// `None` deletes the key.
    value: Option<&'a Value>,
    binding: Option<&'a Binding>,
}

impl State {
    pub(in crate::state) fn put(
        &mut self,
        key: &str,
        value: &Value,
        if_revision: Option<u64>,
    ) -> Applied {
        let write = WriteRef { key, value: Some(value), binding: None };
        check_value(key, value)?;
        if if_revision.is_some() {
            self.check_revision(key, if_revision)?;
        }
        self.write(&[write])
    }

    pub(in crate::state) fn delete(&mut self, key: &str, if_revision: Option<u64>) -> Applied {
        check_key("key", key)?;
        let revision = self.check_revision(key, if_revision)?;
        self.write(&[WriteRef { key, value: None, binding: None }])?;
        Ok(Outcome::Written { revision })
    }

    pub(in crate::state) fn transact(
        &mut self,
        conditions: &[Condition],
        writes: &[Write],
    ) -> Applied {
        for (field, count) in [("conditions", conditions.len()), ("writes", writes.len())] {
            if count > TRANSACTION_MAX {
                return Err(rules::invalid(
                    field,
                    format!("at most {TRANSACTION_MAX}, got {count}"),
                ));
            }
        }
        let mut keys = SortedSet::new();
        for Write { key, value, .. } in writes {
            value
                .as_ref()
                .map_or_else(|| check_key("key", key), |value| check_value(key, value))?;
            if !keys.insert(key) {
                return Err(rules::invalid("writes", format!("{key} is there twice")));
            }
        }
        for Condition { key, revision } in conditions {
            check_key("key", key)?;
            self.check_revision(key, Some(*revision))?;
        }
        let writes = writes.iter().map(|Write { key, value, binding }| WriteRef {
            key,
            value: value.as_ref(),
            binding: binding.as_ref(),
        });
        self.write(&writes.collect::<Vec<_>>())
    }

    pub(in crate::state) fn delete_prefix(&mut self, prefix: &str) -> Applied {
        // An empty prefix is refused: an unset variable must not delete the whole store.
        check_key("prefix", prefix)?;
        let keys: Vec<_> = self.values(prefix, "").map(|record| record.key.clone()).collect();
        self.delete_all(&keys);
        Ok(Outcome::Deleted { count: keys.len() as u64 })
    }

    /// Apply a write of values if the lock is held with this fence. A waiter's fence does not count.
    pub(in crate::state) fn write_if_held(&mut self, lock: &HeldLock, write: &Command) -> Applied {
        let (Command::Put { .. }
        | Command::Delete { .. }
        | Command::Transact { .. }
        | Command::DeletePrefix { .. }) = write
        else {
            return Err(rules::invalid("write", "must be a write of values"));
        };
        check_key("if_held", &lock.name)?;
        if self.lock(&lock.name).is_none_or(|held| held.fence != lock.fence) {
            return Err(Refusal::LockNotHeld { name: lock.name.clone(), fence: lock.fence });
        }
        self.apply_command(write, "")
    }

    /// Return a key's revision, or a refusal if it differs from `expected`.
    fn check_revision(&self, key: &str, expected: Option<u64>) -> Result<u64, Refusal> {
        let revision = self.value(key).map_or(0, |record| record.revision);
        if expected.is_some_and(|expected| expected != revision) {
            return Err(Refusal::RevisionMismatch { key: key.to_owned(), revision });
        }
        Ok(revision)
    }

    /// Apply all writes, or none if a limit would be exceeded or a binding's lease or lock has
    /// ended.
    fn write(&mut self, writes: &[WriteRef<'_>]) -> Applied {
        let mut count = self.values.records.len();
        let mut bytes = self.values.bytes;
        for WriteRef { key, value, binding } in writes {
            if let Some(before) = self.value(key) {
                count -= 1;
                bytes -= size(before);
            }
            if let Some(value) = value {
                count += 1;
                bytes += key.len() + value.0.len();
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
        if (count > VALUES_MAX || bytes > VALUES_BYTES_MAX)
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
        let prefix = if project == DEFAULT { "" } else { project };
        let held =
            || self.values(prefix, "").filter(|record| self.project_of_key(&record.key) == project);
        let store = SharedStore { what: "keys", limit: VALUES_MAX, used: self.value_count() };
        store.admit(self.feature_level, count.saturating_sub(store.used), held().map(|_| 1))?;
        let store = SharedStore {
            what: "bytes of values",
            limit: VALUES_BYTES_MAX,
            used: self.values.bytes,
        };
        store.admit(self.feature_level, bytes.saturating_sub(store.used), held().map(size))
    }

    fn write_one(&mut self, WriteRef { key, value, binding }: &WriteRef<'_>) {
        let revision = self.applied_index;
        let before = self.value(key).map(|before| (before.revision, before.created_revision));
        let Some(value) = value else {
            if let Some((before, _)) = before {
                self.digest.fold(&(key, before));
                self.values.remove(key, revision);
            }
            return;
        };
        let record = ValueRecord {
            key: (*key).to_owned(),
            value: (*value).clone(),
            revision,
            created_revision: before.map_or(revision, |(_, created)| created),
            changed_ms: self.now,
            binding: binding.cloned(),
        };
        self.digest.fold(&record);
        self.values.insert(record);
    }

    /// Whether the lease or lock still exists, so that a value can be bound to it.
    pub(in crate::state) fn is_binding_alive(&self, binding: &Binding) -> bool {
        match binding {
            Binding::Node(id) => self
                .node(*id)
                .is_some_and(|node| matches!(node.liveness, Liveness::Ready | Liveness::Suspect)),
            Binding::Lock { name, fence } => {
                self.lock(name).is_some_and(|lock| lock.fence == *fence)
            }
        }
    }

    /// Delete the values that are bound to a lease or lock that has just ended.
    pub(in crate::state) fn delete_bound(&mut self, ended: &Binding) {
        self.delete_all(&self.values.bound_to(ended));
    }

    /// Delete any number of keys, which must be sorted.
    fn delete_all(&mut self, keys: &[String]) {
        for record in self.values.remove_all(keys, self.applied_index) {
            self.digest.fold(&(&record.key, record.revision));
        }
    }

    /// Return a key's record.
    pub fn value(&self, key: &str) -> Option<&ValueRecord> {
        self.values.records.get(key).map(AsRef::as_ref)
    }

    /// Return the records whose key begins with `prefix` and is after `after`, in order.
    pub fn values<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = &'a ValueRecord> {
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let records = self.values.records.range_from(from);
        records
            .map(|(_, record)| record.as_ref())
            .take_while(move |record| record.key.starts_with(prefix))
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

    /// Return the number of keys.
    pub fn value_count(&self) -> usize {
        self.values.records.len()
    }
}
