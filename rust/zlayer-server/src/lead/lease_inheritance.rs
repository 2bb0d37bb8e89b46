//! Fetches the last renewals of locks from the previous leader, so that changes of the leader do
//! not keep a dead holder's lock for ever.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_raft::{LeaderId, Replicated};
use zlayer_requests::answers::coordination::LastRenewals;
use zlayer_requests::{AdminRequest, AdminResponse};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::leases::lock_leases::is_predecessor;

use crate::relay::forward::Forwarder;

/// First feature level at which every leader records its renewals.
const RECORDED_FROM: FeatureLevel = 10;

/// Rounds of questions. The previous leader may be restarting.
const ROUNDS_MAX: usize = 40;

/// Time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);

/// Time that a server has to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The task that continues the leases of locks whenever this server begins to lead.
pub(crate) struct LeaseInheritance {
    pub(crate) forwarder: Arc<Forwarder>,
    pub(crate) replicated: Arc<Replicated>,
}

impl LeaseInheritance {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let sessions = &self.forwarder.admin.sessions;
        let (common, locks) = (&sessions.common, &sessions.leases.locks);
        let inheriting = async {
            loop {
                locks.begun().await;
                let Some((leader, own)) = locks.take_own_renewals() else { continue };
                let has_locks = common.state.with_state(|state| state.locks().next().is_some());
                if has_locks
                    && common.state.with_state(State::feature_level) >= RECORDED_FROM
                    && let Some(renewals) = self.find_predecessor(leader, own).await
                {
                    let now = (common.clock.now(), common.cluster_clock.now());
                    common.state.with_state(|state| locks.inherit(leader, &renewals, state, now));
                }
            }
        };
        common.stopping.run_until_cancelled(inheriting).await;
    }

    /// Return the renewals of the leader before `leader`, if the servers' answers identify it.
    async fn find_predecessor(
        &self,
        leader: LeaderId,
        mut newest: Option<LastRenewals>,
    ) -> Option<LastRenewals> {
        let mut silent: Vec<NodeId> = self.replicated.members().peers.keys().copied().collect();
        silent.retain(|server| *server != leader.node);
        for _ in 0..ROUNDS_MAX {
            let answers = join_all(silent.iter().map(|server| self.ask(*server))).await;
            for (server, answer) in std::mem::take(&mut silent).into_iter().zip(answers) {
                match answer {
                    Ok(renewals) => {
                        let both = newest.into_iter().chain(renewals);
                        newest = both.max_by_key(|renewals| (renewals.term, renewals.node));
                    }
                    Err(()) => silent.push(server),
                }
            }
            if newest.as_ref().is_some_and(|newest| is_predecessor(newest, leader, &silent)) {
                return newest;
            }
            let own = self.forwarder.admin.common.log.leadership().borrow().own;
            if silent.is_empty() || own != Some(leader) {
                break;
            }
            sleep(ROUND_INTERVAL).await;
        }
        None
    }

    /// Ask a server what it recorded when it last led. Fails if the server does not answer.
    async fn ask(&self, server: NodeId) -> Result<Option<LastRenewals>, ()> {
        let request = ControlRequest::Admin(AdminRequest::LastRenewals { server });
        match timeout(ANSWER_TIMEOUT, self.forwarder.submit(request)).await {
            Ok(Ok(AdminResponse::Document(answer))) => serde_json::from_value(answer).map_err(drop),
            _ => Err(()),
        }
    }
}
