//! Nothing is given to two replicas: neither a port nor a core.

use std::collections::BTreeSet;

use super::invariant::{CheckResult, Invariant, Moment};
use crate::services::host::CPU_MILLICORES;

pub(super) struct Room;

impl Invariant for Room {
    fn name(&self) -> &'static str {
        "room"
    }

    fn look(&mut self, moment: &Moment<'_>) -> CheckResult {
        for node in moment.hosts.keys() {
            let Some(assigned) = moment.state.assignments(*node) else { continue };
            let mut ports = BTreeSet::new();
            for item in assigned.items() {
                if let Some(port) = item.grant.ports.iter().find(|port| !ports.insert(**port)) {
                    return Err(format!("port {port} of node {node} is given twice"));
                }
            }
            let cpu = moment.cpu_given(*node);
            if cpu > CPU_MILLICORES {
                return Err(format!("{cpu} thousandths of a core are given on node {node}"));
            }
        }
        Ok(())
    }
}
