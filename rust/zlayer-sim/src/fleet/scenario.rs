//! The settings of a fleet, and the schedule of its updates and faults.

use std::collections::VecDeque;

use zlayer_core::liveness::LivenessLimits;
use zlayer_core::resources::Demand;
use zlayer_core::rollout::UpdatePolicy;
use zlayer_core::service::{Disconnect, Run, ServiceVerb, Spec};
use zlayer_lease::ttl::AdaptiveTtlConfig;
use zlayer_scheduler::scheduling::ServiceRequest;

use crate::Ms;

/// Length of a step.
pub(super) const STEP_MS: Ms = 100;
/// Replicas of each service.
pub(super) const REPLICAS: u32 = 100;
/// Rounds of faults.
const ROUNDS: u32 = 6;
/// One service in this many is updated in each round. No service is updated twice.
const UPDATED_ONE_IN: u32 = 10;
/// Failures that an update tolerates. Losing a second machine counts as a failure, and happens to
/// some updates by chance.
const FAILURES_MAX: u32 = 10;
/// Time from the start of a round's updates until its servers are killed, so that the updates are
/// still in progress.
const KILL_AFTER_MS: Ms = 3_000;
/// Time for which a killed server stays down.
const DOWN_MS: Ms = 60_000;

/// Settings of a fleet. Equal settings produce identical runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FleetSettings {
    /// Seed of all random choices.
    pub seed: u64,
    /// Number of workers.
    pub workers: u32,
    /// Number of servers, at least three.
    pub servers: u32,
    /// Maximum number of workers connected to one server.
    pub connections_max: usize,
}

/// An event in the scenario.
#[derive(Debug)]
pub(super) enum Action {
    /// An operator declares a version of a service.
    Declare(Box<ServiceRequest>),
    /// One machine in a thousand loses power permanently.
    PowerOff,
    /// A follower is killed.
    KillFollower,
    /// The leader is killed.
    KillLeader,
    /// All killed servers start again.
    Restart,
    /// The scenario ends.
    End,
}

impl FleetSettings {
    /// Make the settings of a fleet whose servers have the default `connections_max` of
    /// `zlayer-server`.
    pub fn new(seed: u64, workers: u32, servers: u32) -> Self {
        Self { seed, workers, servers, connections_max: 20_000 }
    }

    /// Return the number of services.
    pub(super) fn services(&self) -> u32 {
        self.workers.div_ceil(REPLICAS)
    }

    /// Return the time over which workers spread their dials.
    pub(super) fn spread_ms(&self) -> Ms {
        let workers = u64::from(self.workers);
        let ttl_ms = AdaptiveTtlConfig::default().ttl_ms(workers);
        LivenessLimits::default().reconnect_spread_ms(workers, ttl_ms)
    }

    /// Return the longest ordinary lease.
    pub(super) fn lease_ms(&self) -> Ms {
        let config = AdaptiveTtlConfig::default();
        config.ttl_ms(self.workers.into()) + config.grace_ms()
    }

    /// Return the longest time for which a leader may regard a silent machine as alive: the
    /// failover window, the reconnect spread, and a second for the commit.
    pub(super) fn detection_ms(&self) -> Ms {
        let config = AdaptiveTtlConfig::default();
        config.failover_window_ms(config.ttl_ms(self.workers.into())) + self.spread_ms() + 1_000
    }

    /// Return all actions with their times, in order.
    pub(super) fn actions(&self) -> VecDeque<(Ms, Action)> {
        let mut at = self.spread_ms() + 10_000;
        let mut actions: VecDeque<_> =
            (0..self.services()).map(|service| (at, declare(service, 1))).collect();
        at += u64::from(self.services()) * STEP_MS + 10_000;
        for round in 0..ROUNDS {
            let updated = (0..self.services()).filter(|service| service % UPDATED_ONE_IN == round);
            actions.extend(updated.map(|service| (at, declare(service, 2))));
            at += KILL_AFTER_MS;
            actions.push_back((at, Action::PowerOff));
            // Kill two servers at once only if a majority remains.
            if round % 3 == 1 || round % 3 == 2 && self.servers >= 5 {
                actions.push_back((at, Action::KillFollower));
            }
            if round % 3 != 1 {
                actions.push_back((at, Action::KillLeader));
            }
            at += DOWN_MS;
            actions.push_back((at, Action::Restart));
            at += self.spread_ms() + 30_000;
        }
        // Leave time to detect the last lost machines, give up their replicas, and finish the
        // updates that waited for them.
        at += self.detection_ms() + Disconnect::default().lost_after_ms + 120_000;
        actions.push_back((at, Action::End));
        actions
    }
}

/// Declare a version of the service with this number.
fn declare(service: u32, version: u32) -> Action {
    let spec = Spec {
        place: Demand { cpu_millicores: 100, ..Demand::default() },
        update: UpdatePolicy {
            parallel: 10,
            healthy_for_ms: 1_000,
            max_failures: FAILURES_MAX,
            ..UpdatePolicy::default()
        },
        ..Spec::new(Run::Exec(vec![format!("version-{version}")]))
    };
    Action::Declare(Box::new(ServiceRequest {
        name: format!("service-{service}"),
        verb: ServiceVerb::Apply { replicas: Some(REPLICAS), spec: Box::new(spec) },
        actor: String::new(),
        user: None,
        is_admin: false,
        force: false,
        dry_run: false,
        if_revision: None,
        submission: None,
    }))
}
