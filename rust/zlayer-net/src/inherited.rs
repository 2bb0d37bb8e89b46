//! Sockets that a forked child inherits and must close: those of sessions, and those that listen.
//!
//! A connection ends when its last descriptor is closed. A process that forks (as `multiprocessing`
//! does) gives its child a copy of a session's socket. If the parent is killed then, the server
//! keeps a connection that is alive and silent, unless the child closes the sockets that are
//! registered here. A port that the child keeps open can't be bound by the parent's successor.

use std::os::fd::RawFd;
use std::sync::atomic::{AtomicI32, Ordering};

/// Maximum number of registered sockets. A process has one session, which has two sockets during a
/// handover, a few listeners, and the connections of its guests. A swarm of thousands of sessions
/// does not fork.
pub const SLOTS: usize = 4_096;
const FREE: i32 = -1;

/// Registered sockets. There is no lock: if another thread held one at the fork, it would stay
/// locked for ever in the child.
static SOCKETS: [AtomicI32; SLOTS] = [const { AtomicI32::new(FREE) }; SLOTS];

/// Take the registered sockets of this process. A forked child must call this before it does
/// anything else.
pub fn inherited_sockets() -> Vec<RawFd> {
    let sockets = SOCKETS.iter().map(|slot| slot.swap(FREE, Ordering::AcqRel));
    sockets.filter(|&socket| socket != FREE).collect()
}

/// Registers a socket until it is dropped, which must be before the socket is closed: the number
/// may be reused then.
pub struct ForkEntry(Option<&'static AtomicI32>);

impl ForkEntry {
    /// Register a socket until the entry is dropped.
    pub fn new(socket: RawFd) -> Self {
        let take = |slot: &&AtomicI32| {
            slot.load(Ordering::Relaxed) == FREE
                && slot.compare_exchange(FREE, socket, Ordering::AcqRel, Ordering::Relaxed).is_ok()
        };
        Self(SOCKETS.iter().find(take))
    }
}

impl Drop for ForkEntry {
    fn drop(&mut self) {
        if let Some(slot) = self.0 {
            slot.store(FREE, Ordering::Release);
        }
    }
}
