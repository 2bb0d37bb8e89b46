//! Invariant: no port is allocated twice, and no node's CPU is overcommitted.

use std::collections::BTreeSet;

use super::invariant::{CheckResult, Context, Invariant};
use crate::services::host::CPU_MILLICORES;

pub(super) struct Room;

impl Invariant for Room {
    fn name(&self) -> &'static str {
        "room"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        for node in context.hosts.keys() {
            let Some(assigned) = context.state.assignments(*node) else { continue };
            let mut ports = BTreeSet::new();
            for assignment in assigned.items() {
                if let Some(port) = assignment.grant.ports.iter().find(|port| !ports.insert(**port))
                {
                    return Err(format!("port {port} of node {node} is given twice"));
                }
            }
            let cpu = context.allocated_cpu(*node);
            if cpu > CPU_MILLICORES {
                return Err(format!("{cpu} thousandths of a core are given on node {node}"));
            }
        }
        Ok(())
    }
}
