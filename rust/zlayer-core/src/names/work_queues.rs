//! The names under which a work queue is stored. A queue is identified by the prefix of its keys,
//! which is its name and a slash.

/// The start of the name of a queue's lock, whose holders are the claims of its items. No lock
/// below feature level 10 has such a name, because of the spaces.
const CLAIMS_PREFIX: &str = "claims of ";

/// Return the name of the lock that the claims of a queue hold.
pub fn claims_lock(queue: &str) -> String {
    format!("{CLAIMS_PREFIX}{queue}")
}

/// Return the queue that a lock belongs to, if any.
pub fn queue_of_lock(name: &str) -> Option<&str> {
    name.strip_prefix(CLAIMS_PREFIX).filter(|queue| queue.ends_with('/'))
}
