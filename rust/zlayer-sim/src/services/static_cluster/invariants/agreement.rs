//! Invariant: soon after all faults end, all nodes have the same desired state, and they differ
//! only briefly afterwards.

use std::collections::BTreeSet;

use zlayer_core::desired::{DesiredItem, DesiredState, ItemKey};
use zlayer_core::service::ServiceRecord;

use super::super::network::Network;
use super::super::node::{INTERVAL_MS, Node};
use crate::Ms;
use crate::services::invariants::CheckResult;

/// Time until all nodes agree. Failed nodes count as alive after an interval of good responses;
/// then one node leads, and its next probe of each node finds the missing changes. The remainder
/// allows for network latency.
const AGREE_MS: Ms = 3 * INTERVAL_MS + 1_500;

/// Longest time that a change takes to reach all nodes.
const COPY_MS: Ms = INTERVAL_MS + 1_000;

/// Observations since the faults ended.
#[derive(Debug, Default)]
pub(in super::super) struct Agreement {
    healed_at: Option<Ms>,
    changed_at: Ms,
    /// The first and the last time at which all nodes agreed.
    pub(in super::super) agreed: Option<(Ms, Ms)>,
}

impl Agreement {
    /// Record that the faults have ended.
    pub(in super::super) fn begin(&mut self, now: Ms) {
        self.healed_at.get_or_insert(now);
    }

    /// Record that a leader has made a change.
    pub(in super::super) fn changed(&mut self, now: Ms) {
        self.changed_at = now;
    }

    pub(in super::super) fn check_state<'a>(
        &mut self,
        now: Ms,
        nodes: impl Iterator<Item = &'a Node> + Clone,
        network: &Network,
    ) -> CheckResult {
        let Some(since) = self.healed_at else { return Ok(()) };
        let digests = nodes.clone().map(|node| node.journal.state().desired_digest());
        if digests.collect::<BTreeSet<_>>().len() == 1 {
            self.agreed = Some((self.agreed.map_or(now, |(first, _)| first), now));
            return check_same_content(nodes);
        }
        // A leader that keeps deciding may always have a copy in flight.
        if self.agreed.is_none() && agree_except_for(&network.copied().collect(), nodes) {
            self.agreed = Some((now, now));
        }
        // Nodes that do not follow the leader yet get a change with its next probe.
        let copied = self.agreed.map_or(0, |(_, last)| last.max(self.changed_at) + COPY_MS);
        if now > copied.max(since + AGREE_MS) {
            let agreed = self.agreed.map_or(since, |(_, last)| last);
            return Err(format!("the nodes have differed for {} ms", now - agreed));
        }
        Ok(())
    }
}

/// Whether the nodes have seen the same changes of all items except `keys`.
fn agree_except_for<'a>(
    keys: &BTreeSet<ItemKey>,
    mut nodes: impl Iterator<Item = &'a Node>,
) -> bool {
    let others = |node: &'a Node| {
        node.journal.state().lineages().iter().filter(|(key, _)| !keys.contains(key))
    };
    nodes.next().is_none_or(|first| nodes.all(|node| others(node).eq(others(first))))
}

/// Check that nodes with the same digest have the same content.
fn check_same_content<'a>(mut nodes: impl Iterator<Item = &'a Node>) -> CheckResult {
    let Some(first) = nodes.next() else { return Ok(()) };
    for other in nodes {
        let first_state = first.journal.state();
        let other_state = other.journal.state();
        for key in first_state.lineages().keys() {
            if first_state.desired_item(key).map(without_local_fields)
                != other_state.desired_item(key).map(without_local_fields)
            {
                return Err(format!("{} and {} differ in {key:?}", first.id, other.id));
            }
        }
    }
    Ok(())
}

/// Clear the fields that are local to each node.
fn without_local_fields(mut state: DesiredState) -> DesiredState {
    // This field only informs users of the last conflict that the node has seen.
    state.superseded = None;
    if let DesiredItem::Service { record: Some(record), .. } = &mut state.item {
        **record = ServiceRecord { id: 0, revision: 0, ..(**record).clone() };
    }
    state
}
