//! Removes, on the leader, the workers that [`zlayer_core::state::retention`] finds gone for too
//! long.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::NodeId;
use zlayer_core::state::retention::{Moment, Overdue, Retention};
use zlayer_raft::{LeaderId, ProposeError};
use zlayer_server_sessions::session::state::Sessions;

/// Time between two checks, unless the retention is shorter; it is usually hours or days.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The task that removes workers that have been gone for too long.
pub(crate) struct NodeRetention {
    pub(crate) sessions: Arc<Sessions>,
    /// How long a departed worker is retained, in milliseconds. Never zero.
    pub(crate) keep_ms: u64,
}

impl NodeRetention {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        self.sessions.common.stopping.run_until_cancelled(self.check_regularly()).await;
    }

    async fn check_regularly(&self) {
        let common = &self.sessions.common;
        let mut leading = None;
        let mut logged = BTreeSet::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL.min(Duration::from_millis(self.keep_ms))).await;
            let Some(leader) = common.leadership().borrow().own else { continue };
            let began = (common.clock.now(), common.cluster_clock.now());
            leading = leading.filter(|(known, _)| *known == leader);
            let (_, retention) =
                *leading.get_or_insert((leader, Retention { keep_ms: self.keep_ms, began }));
            if let Err(error) = self.remove_overdue(leader, retention, &mut logged).await {
                tracing::debug!(%error, "can't remove departed nodes yet");
            }
        }
    }

    /// Remove the overdue nodes. `logged` has the nodes that were already logged as not removable.
    async fn remove_overdue(
        &self,
        leader: LeaderId,
        retention: Retention,
        logged: &mut BTreeSet<NodeId>,
    ) -> Result<(), ProposeError> {
        let common = &self.sessions.common;
        let engine = &self.sessions.leases.engine;
        common.log.read_barrier().await?;
        let is_in_doubt = !common.cluster_clock.time_view().agreed || engine.counts().expiry_held;
        let moment =
            Moment { now: common.clock.now(), time: common.cluster_clock.now(), is_in_doubt };
        let mut after = 0;
        // One at a time: a removal takes a commit, during which the next node may come back.
        while let Some((node_id, name, overdue)) = common.state.with_state(|state| {
            state.nodes_after(after).find_map(|node| {
                let overdue = retention.decide_removal(state, node.id, moment)?;
                Some((node.id, node.name.clone(), overdue))
            })
        }) {
            after = node_id;
            let reason = match overdue {
                _ if engine.view(node_id).is_some_and(|node| node.connected) => continue,
                Overdue::MayRunReplicas => {
                    let remove = Advice::new(AdviceVerb::NodeRemove, node_id);
                    format!("its replicas may still run: once the machine is off, use {remove}")
                }
                Overdue::Remove => {
                    let actor = format!("node_retention of server {}", common.node_id);
                    let command = Box::new(Command::RemoveNode { node_id, force: false });
                    let removal =
                        common.log.propose_if_leader(leader, Command::By { actor, command });
                    let Outcome::Refused { refusal } = removal.await? else {
                        tracing::info!(
                            node = node_id,
                            name,
                            "removed a node that was gone for longer than node_retention"
                        );
                        continue;
                    };
                    refusal.to_string()
                }
            };
            if logged.insert(node_id) {
                tracing::warn!(
                    node = node_id,
                    name,
                    why = reason,
                    "can't remove a node that is past node_retention"
                );
            }
        }
        Ok(())
    }
}
