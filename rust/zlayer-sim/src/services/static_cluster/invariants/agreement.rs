//! Soon after everything is whole again, all nodes have the same desired state, and keep it but for moments.

use std::collections::BTreeSet;

use zlayer_core::desired::{DesiredItem, DesiredState, ItemKey};
use zlayer_core::service::ServiceRecord;

use super::super::network::Network;
use super::super::node::{INTERVAL_MS, Node};
use crate::Ms;
use crate::services::invariants::CheckResult;

/// Time until all nodes have the same: those that had failed count again after an interval of good answers; then one leads, and
/// its next probe of each node finds what that one lacks. The rest is for the network.
const AGREE_MS: Ms = 3 * INTERVAL_MS + 1_500;

/// Longest time in which a change is on its way to all nodes.
const COPY_MS: Ms = INTERVAL_MS + 1_000;

/// What has been seen since everything is whole again.
#[derive(Debug, Default)]
pub(in super::super) struct Agreement {
    healed_at: Option<Ms>,
    changed_at: Ms,
    /// When all nodes had the same, for the first time and for the last.
    pub(in super::super) agreed: Option<(Ms, Ms)>,
}

impl Agreement {
    /// Note that everything is whole.
    pub(in super::super) fn begin(&mut self, now: Ms) {
        self.healed_at.get_or_insert(now);
    }

    /// Note that a leader has changed something.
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
        // A leader that keeps deciding may always have a copy on its way.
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

/// Whether the nodes have seen the same changes of all other items.
fn agree_except_for<'a>(
    keys: &BTreeSet<ItemKey>,
    mut nodes: impl Iterator<Item = &'a Node>,
) -> bool {
    let others = |node: &'a Node| {
        node.journal.state().lineages().iter().filter(|(key, _)| !keys.contains(key))
    };
    nodes.next().is_none_or(|first| nodes.all(|node| others(node).eq(others(first))))
}

/// Compare what the nodes have with the same digest.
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

/// Remove what each node has of its own.
fn without_local_fields(mut state: DesiredState) -> DesiredState {
    // A note for people, of the last conflict that this node has heard of.
    state.superseded = None;
    if let DesiredItem::Service { record: Some(record), .. } = &mut state.item {
        **record = ServiceRecord { id: 0, revision: 0, ..(**record).clone() };
    }
    state
}
