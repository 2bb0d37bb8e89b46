//! When a worker that has lost its lease stops a replica on its own.

use super::spec::{Disconnect, Spec};

/// The two deadlines of a replica with `disconnect.stop_on_worker_after`, in milliseconds after the
/// end of its worker's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fencing {
    /// When the replica gets its stop signal.
    pub stop_ms: u64,
    /// When the replica is killed.
    pub kill_ms: u64,
}

impl Fencing {
    /// Return the deadlines; none for a replica that may outlive the lease.
    ///
    /// The replica must be gone before the cluster may start its successor. If that leaves no time
    /// after `stop_on_worker_after`, the stop begins earlier, by at most half of that setting.
    pub fn new(policy: &Disconnect, is_singleton: bool, stop_timeout_ms: u64) -> Option<Self> {
        let stop_after_ms = policy.stop_on_worker_after_ms?;
        let lost_after_ms = policy.lost_after_ms;
        let latest = if is_singleton || lost_after_ms >= stop_after_ms {
            stop_after_ms.max(lost_after_ms)
        } else {
            u64::MAX
        };
        let kill_ms = stop_after_ms.saturating_add(stop_timeout_ms).min(latest);
        Some(Self {
            stop_ms: stop_after_ms.min(kill_ms - stop_timeout_ms.min(stop_after_ms / 2)),
            kill_ms,
        })
    }
}

impl Spec {
    /// Return when a worker without a lease stops a replica of this version; none if it never does.
    pub fn fencing(&self) -> Option<Fencing> {
        Fencing::new(&self.disconnect, self.singleton, self.update.stop_within_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::Run;

    #[test]
    fn a_singleton_is_killed_before_its_successor_may_start() {
        const TIMES: [u64; 6] = [0, 1, 5_000, 10_000, 120_000, u64::MAX];
        let mut spec = Spec { singleton: true, ..Spec::new(Run::Attached) };
        assert_eq!(spec.fencing(), None);
        for (after, lost) in TIMES.into_iter().flat_map(|first| TIMES.map(|second| (first, second)))
        {
            for timeout in TIMES {
                spec.disconnect.stop_on_worker_after_ms = Some(after);
                spec.disconnect.lost_after_ms = lost;
                spec.update.stop_within_ms = timeout;
                let Some(Fencing { stop_ms, kill_ms }) = spec.fencing() else { panic!("{spec:?}") };
                assert!(after / 2 <= stop_ms && stop_ms <= after && after <= kill_ms, "{spec:?}");
                assert!(Some(kill_ms) <= spec.given_up_after_ms(), "{spec:?}");
            }
        }
    }
}
