//! Which commands may share a log entry, and how they are grouped.

use crate::command::{Command, Condition, HeldLock, Touched, Write};
use crate::level_range::FeatureLevel;
use crate::record::Binding;

/// Feature level from which a [`Command::IfHeld`] can require several locks.
pub const ALSO_HELD_LEVEL: FeatureLevel = 10;

/// Maximum number of writes per batch. Beyond this, the per-entry overhead is negligible.
pub const BATCH_WRITES_MAX: usize = 128;

/// Maximum size of a batch, by [`Command::write_bytes`]. This is far below the log's limit for an
/// entry, so that only a write that is sent alone can exceed that limit.
pub const BATCH_BYTES_MAX: usize = 128 * 1024;

/// Overhead counted for each command, condition or key, in addition to strings and values. It
/// exceeds the size of the field names and numbers in the log.
const FIELDS_BYTES: usize = 96;

impl Command {
    /// Make a write of values conditional on held locks, the innermost first. With a lock, the
    /// result is never part of a batch.
    #[must_use]
    pub fn if_held(self, locks: impl IntoIterator<Item = HeldLock>) -> Self {
        let mut locks = locks.into_iter();
        match locks.next() {
            Some(lock) => Self::IfHeld { lock, also_held: locks.collect(), write: Box::new(self) },
            None => self,
        }
    }

    /// Keep only the innermost lock of a write, if the log can't record the others yet. Their
    /// holder has checked them by its own clock. `active` returns the active feature level.
    pub fn fit_locks_to_level(&mut self, active: impl FnOnce() -> FeatureLevel) {
        if let Self::IfHeld { also_held, .. } = self
            && !also_held.is_empty()
            && active() < ALSO_HELD_LEVEL
        {
            also_held.clear();
        }
    }

    /// Return an upper bound of the size in the log, if the command may be part of a batch.
    pub fn write_bytes(&self) -> Option<usize> {
        let bytes = match self {
            Self::Put { key, value, .. } => key.len() + value.0.len(),
            Self::Delete { key, .. } => key.len(),
            Self::Transact { conditions, writes } => transaction_bytes(conditions, writes),
            Self::UpdateValues { if_held, update, .. } => {
                let Touched { key, item_bytes, conditions, writes } = update.touched();
                // A written key may appear again, with its TTL.
                let written = writes.iter().map(|write| write.key.as_str());
                let names = if_held.iter().map(|lock| lock.name.as_str()).chain(written).chain(key);
                names.map(|name| FIELDS_BYTES + name.len()).sum::<usize>()
                    + item_bytes
                    + transaction_bytes(conditions, writes)
            }
            _ => return None,
        };
        Some(FIELDS_BYTES + bytes)
    }
}

fn transaction_bytes(conditions: &[Condition], writes: &[Write]) -> usize {
    let conditions = conditions.iter().map(|condition| FIELDS_BYTES + condition.key.len());
    conditions.chain(writes.iter().map(size_in_log)).sum()
}

fn size_in_log(Write { key, value, binding }: &Write) -> usize {
    let lock = match binding {
        Some(Binding::Lock { name, .. }) => name.len(),
        Some(Binding::Node(_)) | None => 0,
    };
    FIELDS_BYTES + key.len() + value.as_ref().map_or(0, |value| value.0.len()) + lock
}

/// Split commands into groups that each fit into one entry, preserving their order. A command that
/// can't be batched forms a group of its own.
pub fn batches(commands: Vec<Command>) -> Vec<Vec<Command>> {
    let mut groups = Vec::<Vec<Command>>::new();
    let mut bytes = 0;
    for command in commands {
        let command_bytes = command.write_bytes().unwrap_or(BATCH_BYTES_MAX);
        match groups.last_mut() {
            Some(group)
                if group.len() < BATCH_WRITES_MAX && bytes + command_bytes <= BATCH_BYTES_MAX =>
            {
                group.push(command);
                bytes += command_bytes;
            }
            _ => {
                groups.push(vec![command]);
                bytes = command_bytes;
            }
        }
    }
    groups
}
