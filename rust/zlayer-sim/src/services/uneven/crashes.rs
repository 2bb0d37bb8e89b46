//! Scenario in which one service with the default policies has one fault.
//!
//! * `rollback`: a version that keeps exiting is replaced by the previous version within 15 s. A
//!   first version is held by then.
//! * `blame`: neither two exits at the start nor the fault of one node cause a rollback.
//! * `home`: updates and rollbacks leave each slot on its node, where the spread is even.
//! * `leaves`: replicas leave a node on which only they fail, unless they are pinned.
//! * `flapping`: a fault that follows a slot moves it only a few times, and a fault of all nodes
//!   does not move it.
//! * `recovery`: a service comes up without an operator once its database does.

use zlayer_core::record::NodeId;
use zlayer_core::resources::{Affinity, PortDemand};
use zlayer_core::rollout::Phase;
use zlayer_core::service::{ReplicaRecord, Run, ServiceRecord, Spec};

use super::cluster::{Checked, Cluster};
use super::worker::Fault;
use crate::Ms;
use crate::services::host;

const NAME: &str = "web";
/// Time within which the cluster acts on a crash loop.
const ACT_MS: Ms = 15_000;
/// Time within which an update of a few slots completes, and a crashed replica is restarted.
const SETTLE_MS: Ms = 120_000;

/// The service of a seed.
struct Scenario {
    spec: Spec,
    replicas: u32,
    has_fixed_port: bool,
    is_pinned: bool,
}

/// Run the scenario of a seed; return the time that a rollback took.
pub(super) fn run(cluster: &mut Cluster) -> Checked<u64> {
    let nodes = cluster.rng.between(1, 4);
    (0..nodes).for_each(|_| cluster.add_node(host::inventory()));
    let rng = &mut cluster.rng;
    let replicas = rng.between(1, nodes) as u32;
    let has_fixed_port = rng.once_in(2);
    let is_pinned = rng.once_in(5);
    let mut spec = Spec::new(Run::Exec(vec![NAME.to_owned()]));
    spec.place.ports =
        vec![PortDemand { name: "http".to_owned(), port: if has_fixed_port { 80 } else { 0 } }];
    spec.place.affinity = if is_pinned { Affinity::Pin } else { Affinity::Spread };
    let scenario = Scenario { spec, replicas, has_fixed_port, is_pinned };
    let run_ms = (!rng.once_in(4)).then(|| rng.between(0, 20) * 100);
    let fault = Fault { version: 2, run_ms, has_probe: rng.once_in(2), ..Fault::default() };
    let kind = rng.below(8);
    cluster.facts.push((0, format!("{nodes} nodes, scenario {kind}, {fault:?}")));
    if kind == 0 {
        return scenario.late_database(cluster, fault).map(|()| 0);
    }
    cluster.fault = Fault { version: 0, ..fault };
    scenario.declare(cluster)?;
    scenario.wait_done(cluster, "progress")?;
    match kind {
        1 | 2 => return scenario.crashing_update(cluster, fault),
        3 => scenario.slow_start(cluster, fault),
        4 => scenario.update_with_broken_node(cluster, fault),
        5 => scenario.node_breaks(cluster, fault),
        _ => scenario.fault_of_all_nodes(cluster, fault),
    }
    .map(|()| 0)
}

impl Scenario {
    fn declare(&self, cluster: &mut Cluster) -> Checked {
        let mut spec = self.spec.clone();
        spec.env.insert("NUMBER".to_owned(), cluster.now.to_string());
        let decision = cluster.declare(NAME, spec, Some(self.replicas))?;
        cluster.commit(&decision)
    }

    /// Whether each slot has a replica that actually works.
    fn serves(&self, cluster: &Cluster, service: &ServiceRecord) -> bool {
        let works = |replica: &ReplicaRecord| {
            let worker = cluster.workers.get(&replica.grant.node);
            worker.is_some_and(|(worker, _)| worker.working.contains(&replica.fence))
        };
        let slots = service.slots.values().filter(|slot| slot.replicas.iter().any(works));
        slots.count() == self.replicas as usize
    }

    fn wait_done(&self, cluster: &mut Cluster, invariant: &'static str) -> Checked {
        let is_done = |cluster: &Cluster, service: &ServiceRecord| {
            service.rollout.phase == Phase::Done && self.serves(cluster, service)
        };
        wait(cluster, SETTLE_MS, invariant, is_done).map(drop)
    }

    fn late_database(&self, cluster: &mut Cluster, fault: Fault) -> Checked {
        let until = cluster.rng.between(20_000, 400_000);
        cluster.fault = Fault { version: 1, until: Some(until), ..fault };
        self.declare(cluster)?;
        wait(cluster, ACT_MS, "rollback", |_, service| {
            matches!(service.rollout.phase, Phase::Held(_))
        })?;
        cluster.elect();
        run_for(cluster, until - cluster.now)?;
        self.wait_done(cluster, "recovery")
    }

    fn crashing_update(&self, cluster: &mut Cluster, fault: Fault) -> Checked<Ms> {
        let before = nodes(cluster);
        cluster.fault = fault;
        self.declare(cluster)?;
        let elapsed_ms = wait(cluster, ACT_MS, "rollback", |cluster, service| {
            service.rollout.phase == Phase::RolledBack && self.serves(cluster, service)
        })?;
        check_home(cluster, &before).map(|()| elapsed_ms)
    }

    fn slow_start(&self, cluster: &mut Cluster, fault: Fault) -> Checked {
        let before = nodes(cluster);
        cluster.fault = Fault { runs: Some(cluster.rng.between(0, 2) as u32), ..fault };
        self.declare(cluster)?;
        let quiet_ms = cluster.rng.below(20_000);
        run_for(cluster, quiet_ms)?;
        cluster.elect();
        self.wait_done(cluster, "blame")?;
        check_home(cluster, &before)
    }

    /// Whether another node has room for a replica.
    fn has_spare_node(&self, cluster: &Cluster) -> bool {
        cluster.workers.len() > if self.has_fixed_port { self.replicas as usize } else { 1 }
    }

    fn update_with_broken_node(&self, cluster: &mut Cluster, fault: Fault) -> Checked {
        let before = nodes(cluster);
        let slot = cluster.rng.below(before.len() as u64) as usize;
        cluster.fault = Fault { node: Some(before[slot]), ..fault };
        self.declare(cluster)?;
        let can_move = !self.is_pinned && self.has_spare_node(cluster);
        if can_move && (self.replicas > 1 || fault.run_ms.is_none()) {
            return self.wait_done(cluster, "blame");
        }
        // A second node shows that the version works, unless a healthy replica would have to stop
        // for that.
        let is_proven = slot > 0 || self.replicas > 1 && !self.has_fixed_port;
        wait(cluster, SETTLE_MS, "blame", |cluster, service| {
            let phase = service.rollout.phase;
            let is_back = service.rollout.goes_back;
            let has_ended = matches!(phase, Phase::Held(_) | Phase::RolledBack);
            has_ended && is_back != is_proven && self.serves(cluster, service)
        })?;
        check_home(cluster, &before)
    }

    fn node_breaks(&self, cluster: &mut Cluster, fault: Fault) -> Checked {
        let before = nodes(cluster);
        cluster.fault = Fault { version: 1, node: before.last().copied(), ..fault };
        cluster.step()?;
        let has_evidence = self.replicas > 1 || fault.run_ms.is_none();
        if has_evidence && !self.is_pinned && self.has_spare_node(cluster) {
            return wait(cluster, ACT_MS, "leaves", |cluster, service| {
                self.serves(cluster, service)
            })
            .map(drop);
        }
        check_starts(cluster, 0)
    }

    /// The database is down for a while, or one slot fails wherever it runs.
    fn fault_of_all_nodes(&self, cluster: &mut Cluster, fault: Fault) -> Checked {
        let slot = cluster.rng.once_in(2).then_some(0);
        let run_ms = fault.run_ms.or(Some(0));
        let until = Some(cluster.now + 3 * SETTLE_MS);
        cluster.fault = Fault { version: 1, slot, run_ms, until, ..fault };
        check_starts(cluster, if slot.is_some() { 5 } else { 0 })?;
        self.wait_done(cluster, "recovery")
    }
}

/// Step until the service satisfies `is_reached`; return the time that this took.
fn wait(
    cluster: &mut Cluster,
    within: Ms,
    invariant: &'static str,
    is_reached: impl Fn(&Cluster, &ServiceRecord) -> bool,
) -> Checked<Ms> {
    let started_at = cluster.now;
    while cluster.now - started_at < within {
        cluster.step()?;
        if cluster.journal.state().service(NAME).is_some_and(|service| is_reached(cluster, service))
        {
            return Ok(cluster.now - started_at);
        }
    }
    let phase = cluster.journal.state().service(NAME).map(|service| service.rollout.phase);
    Err((invariant, format!("after {within} ms the rollout is {phase:?}, on {:?}", nodes(cluster))))
}

fn run_for(cluster: &mut Cluster, ms: Ms) -> Checked {
    let end = cluster.now + ms;
    while cluster.now < end {
        cluster.step()?;
    }
    Ok(())
}

/// The node of each slot's oldest replica.
fn nodes(cluster: &Cluster) -> Vec<NodeId> {
    let slots = cluster
        .journal
        .state()
        .service(NAME)
        .into_iter()
        .flat_map(|service| service.slots.values());
    slots.filter_map(|slot| Some(slot.replicas.first()?.grant.node)).collect()
}

fn check_home(cluster: &Cluster, before: &[NodeId]) -> Checked {
    match nodes(cluster) {
        after if after == before => Ok(()),
        after => Err(("home", format!("the slots were on {before:?}, and are on {after:?}"))),
    }
}

/// Run for some minutes, and check that at most `limit` replicas are placed.
fn check_starts(cluster: &mut Cluster, limit: usize) -> Checked {
    let before = cluster.starts;
    run_for(cluster, 4 * SETTLE_MS)?;
    match cluster.starts - before {
        starts if starts <= limit => Ok(()),
        starts => {
            Err(("flapping", format!("{starts} replicas were placed; at most {limit} may be")))
        }
    }
}
