//! Plans a gang: a run whose tasks start all together or not at all, each in a replica of its own
//! (a lane).

use std::collections::BTreeSet;
use std::net::IpAddr;

use zlayer_core::job::{GangMember, MASTER_PORT, Past};
use zlayer_core::resources::Allocation;
use zlayer_core::service::StopCause;

use crate::reconcile::planted_bug::PlanBug;

use super::lanes::RunPlan;

impl RunPlan<'_> {
    /// Decide which of the gang's lanes (one replica per task) start or stop, and return the number
    /// of lanes that the gang waits for. Between two attempts the gang keeps its claim to that
    /// capacity.
    pub(super) fn plan_gang(&mut self) -> u32 {
        let service = self.service;
        let run = self.run;
        let planted = self.around.view.planted;
        let lanes: Vec<_> = service.lanes_of(self.number).collect();
        let is_intact = run.halt.is_none()
            && run.gang.as_ref().is_some_and(|gang| {
                gang.failure.is_none() && (!gang.is_lost || planted.is(PlanBug::GangOutlivesMember))
            })
            && lanes.iter().all(|(_, replica, lane)| {
                lane.tasks.is_empty() || !replica.stopping && self.interruption(replica).is_none()
            });
        let busy = lanes.iter().filter(|(_, _, lane)| !lane.tasks.is_empty());
        let busy: BTreeSet<_> = busy.map(|(_, replica, _)| replica.grant.node).collect();
        for (_, replica, lane) in &lanes {
            // The other members on this node can see the lane's devices, so the devices are not
            // released yet.
            let is_shared = !replica.grant.devices.is_empty() && busy.contains(&replica.grant.node);
            if !is_intact && !lane.tasks.is_empty() {
                self.stop(replica, self.interruption(replica).unwrap_or(StopCause::GangBroken));
            } else if !is_intact || lane.tasks.is_empty() && !is_shared {
                self.stop_idle(replica);
            }
        }
        if is_intact || run.halt.is_some() {
            return 0;
        }
        if !lanes.is_empty()
            || run.pending.ready(self.around.time) < run.count
            || self.awaits_reservations()
        {
            return run.count;
        }
        let past = self.history().and_then(|history| history.pasts.get(0));
        let failed_on: Vec<_> = past.into_iter().flat_map(Past::nodes).collect();
        let grants = self.place(run.count, &failed_on, false);
        let needed = if planted.is(PlanBug::GangStartedInPart) { 1 } else { run.count as usize };
        if grants.len() < needed {
            for grant in &grants {
                self.fleet.release(service.id, self.demand, grant);
            }
            return run.count;
        }
        self.start_members(grants);
        0
    }

    /// Start all members of the gang. Members on the same node get consecutive ranks, and those on
    /// a node with a loopback address get the highest ranks.
    fn start_members(&mut self, mut grants: Vec<Allocation>) {
        let is_loopback =
            |node| (self.around.address_of)(node).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        grants.sort_by_cached_key(|grant| (is_loopback(grant.node), grant.node));
        let Some(master) = grants.first() else { return };
        let master_addr = (self.around.address_of)(master.node);
        let port = self.demand.ports.iter().position(|port| port.name == MASTER_PORT);
        let master_port = port.and_then(|index| master.ports.get(index).copied()).unwrap_or(0);
        let nodes: Vec<&[Allocation]> =
            grants.chunk_by(|grant, next| grant.node == next.node).collect();
        let mut rank = 0;
        for (node_rank, local) in (0..).zip(&nodes) {
            for (local_rank, grant) in (0..).zip(*local) {
                let member = GangMember {
                    rank,
                    node_rank,
                    node_count: nodes.len() as u32,
                    local_rank,
                    local_count: local.len() as u32,
                    master_addr: master_addr.clone(),
                    master_port,
                };
                let slot = self.start(grant.clone(), Some(member));
                self.step.hand.push((slot, 1));
                rank += 1;
            }
        }
    }
}
