//! Queue of future events, ordered by time and then by insertion.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use crate::Ms;

/// Priority queue of events, first in first out among equal times.
pub(crate) struct EventQueue<T> {
    heap: BinaryHeap<Item<T>>,
    /// Number of events pushed so far, used for sequence numbers.
    pushed: u64,
}

struct Item<T> {
    at: Ms,
    sequence: u64,
    event: T,
}

impl<T> EventQueue<T> {
    pub(crate) fn new() -> Self {
        Self { heap: BinaryHeap::new(), pushed: 0 }
    }

    pub(crate) fn push(&mut self, at: Ms, event: T) {
        self.pushed += 1;
        self.heap.push(Item { at, sequence: self.pushed, event });
    }

    /// Take the next event, unless it is due after `end`.
    pub(crate) fn pop_until(&mut self, end: Ms) -> Option<(Ms, T)> {
        self.heap.peek().filter(|item| item.at <= end)?;
        self.heap.pop().map(|item| (item.at, item.event))
    }
}

// `BinaryHeap` is a max-heap, so the earliest item must compare as the greatest.
impl<T> Ord for Item<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.sequence).cmp(&(self.at, self.sequence))
    }
}

impl<T> PartialOrd for Item<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for Item<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<T> Eq for Item<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_and_then_by_insertion() {
        let mut queue = EventQueue::new();
        for (at, event) in [(5, 'a'), (3, 'b'), (5, 'c'), (3, 'd'), (9, 'e')] {
            queue.push(at, event);
        }
        let order: Vec<_> = std::iter::from_fn(|| queue.pop_until(5)).collect();
        assert_eq!(order, [(3, 'b'), (3, 'd'), (5, 'a'), (5, 'c')]);
        assert_eq!(queue.pop_until(9), Some((9, 'e')));
        assert_eq!(queue.pop_until(9), None);
    }
}
