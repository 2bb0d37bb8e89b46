//! What an invariant is, and what it sees.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::scheduling::Planner;
use zlayer_core::service::{ServiceRecord, ServiceStep};
use zlayer_core::state::State;

use super::super::host::Host;
use crate::Ms;

/// Time after a node's return in which the leader may still decide as if it was lost.
const BACK_MS: Ms = 5_000;

/// What is broken, in one line.
pub(in crate::services) type CheckResult = Result<(), String>;

/// The world as an invariant sees it.
pub(in crate::services) struct Moment<'a> {
    pub(in crate::services) now: Ms,
    pub(in crate::services) state: &'a State,
    pub(in crate::services) hosts: &'a BTreeMap<NodeId, Host>,
    pub(in crate::services) planner: Option<&'a Planner>,
    /// Time since which nothing has failed and nobody has asked for anything.
    pub(in crate::services) quiet_since: Option<Ms>,
}

impl Moment<'_> {
    /// Thousandths of a core that are given to the replicas on a node.
    pub(in crate::services) fn cpu_given(&self, node: NodeId) -> u32 {
        let items = self.state.assignments(node).into_iter().flat_map(|assigned| assigned.items());
        let specs = items
            .filter_map(|item| self.state.service_by_id(item.service)?.spec(item.version).ok());
        specs.map(|spec| spec.place.cpu_millicores).sum()
    }

    /// Whether a node was lost, and has been back for a moment only.
    pub(in crate::services) fn is_back_lately(&self, node: NodeId) -> bool {
        self.hosts.get(&node).is_some_and(|host| self.now < host.connected_since + BACK_MS)
    }
}

/// A promise about services.
pub(in crate::services) trait Invariant {
    /// Return the name: that of the file.
    fn name(&self) -> &'static str;

    /// Look at the world after a step.
    fn look(&mut self, _moment: &Moment<'_>) -> CheckResult {
        Ok(())
    }

    /// Look at an entry that the log is about to take: a service as it was decided on, and what follows for its replicas.
    fn decided(
        &mut self,
        _moment: &Moment<'_>,
        _service: &ServiceRecord,
        _step: &ServiceStep,
    ) -> CheckResult {
        Ok(())
    }

    /// Look at a replica that its daemon has told to stop.
    fn stopped(&mut self, _moment: &Moment<'_>, _node: NodeId, _fence: u64) -> CheckResult {
        Ok(())
    }
}
