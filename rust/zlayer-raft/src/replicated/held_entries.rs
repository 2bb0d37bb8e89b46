//! Entries that wait until a leader that was stalled knows whether it still leads.
//!
//! The stall does not count on the leader's own clock, so openraft would append the entries. If another server was
//! elected meanwhile, their outcome would be unknown. Holding them back makes a rejection definite, so that they can be
//! forwarded to the new leader.

use std::sync::{Mutex, PoisonError};

/// Held entries, in proposal order. The limit on pending proposals bounds their number.
pub(crate) struct HeldEntries<T>(Mutex<Vec<T>>);

impl<T> Default for HeldEntries<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> HeldEntries<T> {
    /// Hold an entry if it has to wait, or if earlier entries are still held. Otherwise return it.
    pub(crate) fn pass(&self, entry: T, has_to_wait: bool) -> Option<T> {
        let mut held = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !has_to_wait && held.is_empty() {
            return Some(entry);
        }
        held.push(entry);
        None
    }

    /// Send all held entries, before any later entry can overtake them.
    pub(crate) fn release(&self, send: impl FnMut(T)) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).drain(..).for_each(send);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_entry_overtakes_one_that_waits() {
        let held = HeldEntries::default();
        assert_eq!(held.pass(1, false), Some(1));
        assert_eq!((held.pass(2, true), held.pass(3, false)), (None, None));
        let mut sent = Vec::new();
        held.release(|entry| sent.push(entry));
        assert_eq!((sent, held.pass(4, false)), (vec![2, 3], Some(4)));
    }
}
