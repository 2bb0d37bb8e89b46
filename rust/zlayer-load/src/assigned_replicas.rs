//! Replicas of one worker of the swarm: no process is started, but all that is assigned is reported as healthy.

use std::collections::BTreeSet;

use zlayer_client::session::Control;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{Assignment, Inventory, ReplicaReport, WatchAssignmentsResponse};

/// What a worker is assigned, which it reports through its session.
pub(crate) struct AssignedReplicas {
    control: Control,
    /// Fences of the replicas that are to run.
    fences: BTreeSet<u64>,
    /// Replicas that are new since the last report.
    started: usize,
}

impl AssignedReplicas {
    pub(crate) fn new(control: Control) -> Self {
        Self { control, fences: BTreeSet::new(), started: 0 }
    }

    /// Take a response of the watch, and report the replicas once it is complete. Returns how many are new; none while
    /// parts are missing, and for a response that is about something else.
    pub(crate) fn take(&mut self, response: WatchAssignmentsResponse) -> Option<usize> {
        match response.kind {
            Some(Kind::Snapshot(snapshot)) => {
                let before = std::mem::take(&mut self.fences);
                self.set(&snapshot.assignments, &before);
            }
            Some(Kind::Delta(delta)) => {
                for fence in &delta.removed {
                    self.fences.remove(fence);
                }
                self.set(&delta.set, &BTreeSet::new());
            }
            Some(
                Kind::Servers(_)
                | Kind::Logs(_)
                | Kind::Renewal(_)
                | Kind::Stream(_)
                | Kind::Beat(_),
            )
            | None => {
                return None;
            }
        }
        if response.more {
            return None;
        }
        // What is assigned and not listed has ended.
        let healthy = self.fences.iter().copied().collect();
        self.control.set_replicas(ReplicaReport {
            revision: response.revision,
            healthy,
            ..ReplicaReport::default()
        });
        Some(std::mem::take(&mut self.started))
    }

    fn set(&mut self, assignments: &[Assignment], before: &BTreeSet<u64>) {
        for Assignment { fence, stopping, .. } in assignments {
            if *stopping {
                self.fences.remove(fence);
            } else if self.fences.insert(*fence) && !before.contains(fence) {
                self.started += 1;
            }
        }
    }
}

/// Return what each worker says that it has: room for many replicas.
pub(crate) fn inventory() -> Inventory {
    Inventory {
        os: std::env::consts::OS.into(),
        arch: std::env::consts::ARCH.into(),
        cpu_millicores: 32_000,
        memory_bytes: 128 << 30,
        first_port: 20_000,
        last_port: 29_999,
        ..Inventory::default()
    }
}

#[cfg(test)]
mod tests {
    use zlayer_wire::v1::{AssignmentDelta, AssignmentSnapshot};

    use super::*;

    fn replica(fence: u64) -> Assignment {
        Assignment { fence, ..Assignment::default() }
    }

    fn response(kind: Kind, more: bool) -> WatchAssignmentsResponse {
        WatchAssignmentsResponse { revision: 1, kind: Some(kind), more, ..Default::default() }
    }

    fn delta(set: Vec<Assignment>, removed: Vec<u64>) -> Kind {
        Kind::Delta(AssignmentDelta { set, removed, ..AssignmentDelta::default() })
    }

    #[test]
    fn each_replica_is_new_once() {
        let mut replicas = AssignedReplicas::new(Control::default());
        let snapshot = |fences: &[u64]| {
            let assignments = fences.iter().copied().map(replica).collect();
            Kind::Snapshot(AssignmentSnapshot { assignments, ..AssignmentSnapshot::default() })
        };
        assert_eq!(replicas.take(response(snapshot(&[1, 2]), true)), None, "a part is missing");
        assert_eq!(replicas.take(response(delta(vec![replica(3)], Vec::new()), false)), Some(3));
        let stopping = Assignment { stopping: true, ..replica(1) };
        let changed = delta(vec![stopping, replica(4)], vec![2]);
        assert_eq!(replicas.take(response(changed, false)), Some(1));
        assert_eq!(replicas.fences, BTreeSet::from([3, 4]));
        assert_eq!(replicas.take(response(snapshot(&[3, 4, 5]), false)), Some(1));
    }
}
