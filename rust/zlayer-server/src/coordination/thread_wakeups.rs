//! Passes a change on to the watches of one I/O thread.
//!
//! Waking a task on another thread takes a lock and a system call. The thread that applies the log
//! would pay that for each watch, and send no heartbeats meanwhile. So it wakes one task on each
//! I/O thread, and that task wakes the thread's watches.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use tokio::sync::watch::{Receiver, Sender};
use zlayer_net::task::boxed;

/// A channel, and its copy for this thread.
struct Mirror {
    source: Receiver<u64>,
    local: Sender<u64>,
}

thread_local! {
    /// The channels that are watched on this thread. Each is owned by its task.
    static MIRRORS: RefCell<Vec<Weak<Mirror>>> = const { RefCell::new(Vec::new()) };
}

/// Return a thread-local receiver that mirrors `source`, and closes when `source` closes.
///
/// Must be called on a single-threaded runtime. A mirror ends when its last receiver is dropped,
/// and no other thread may subscribe to it at that moment.
pub(super) fn mirror_on_this_thread(source: Receiver<u64>) -> Receiver<u64> {
    MIRRORS.with_borrow_mut(|mirrors| {
        mirrors.retain(|mirror| mirror.strong_count() > 0);
        let mut known = mirrors.iter().filter_map(Weak::upgrade);
        if let Some(mirror) = known.find(|mirror| mirror.source.same_channel(&source)) {
            return mirror.local.subscribe();
        }
        let local = Sender::new(*source.borrow());
        let receiver = local.subscribe();
        let mirror = Arc::new(Mirror { source, local });
        mirrors.push(Arc::downgrade(&mirror));
        tokio::spawn(boxed(forward_changes(mirror)));
        receiver
    })
}

/// Copy each change until either channel is closed.
async fn forward_changes(mirror: Arc<Mirror>) {
    let mut source = mirror.source.clone();
    loop {
        tokio::select! {
            changed = source.changed() => if changed.is_err() { return },
            () = mirror.local.closed() => return,
        }
        let newest = *source.borrow_and_update();
        mirror.local.send_replace(newest);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[tokio::test]
    async fn the_source_wakes_one_task_however_many_watch() {
        let source = Sender::new(0);
        let other = Sender::new(0);
        let unrelated = mirror_on_this_thread(other.subscribe());
        let mut watches = vec![mirror_on_this_thread(source.subscribe())];
        source.send_replace(1);
        watches[0].changed().await.unwrap();
        let receivers = source.receiver_count();
        watches.extend((0..100).map(|_| mirror_on_this_thread(source.subscribe())));
        assert_eq!(source.receiver_count(), receivers);
        source.send_replace(2);
        for watch in &mut watches {
            watch.changed().await.unwrap();
            assert_eq!(*watch.borrow(), 2);
        }
        assert!(!unrelated.has_changed().unwrap());
    }

    #[tokio::test]
    async fn a_mirror_ends_with_its_last_watch_and_restarts_with_the_next() {
        let source = Sender::new(0);
        drop(mirror_on_this_thread(source.subscribe()));
        source.closed().await;
        let mut watch = mirror_on_this_thread(source.subscribe());
        source.send_replace(1);
        watch.changed().await.unwrap();
    }

    #[tokio::test]
    async fn watches_get_the_last_change_and_then_the_end_of_the_source() {
        let source = Sender::new(0);
        let mut watch = mirror_on_this_thread(source.subscribe());
        source.send_replace(1);
        drop(source);
        watch.changed().await.unwrap();
        assert!(watch.changed().await.is_err());
    }
}
