//! The main loop of the simulation of mode `static`, which checks every invariant after each step.

use std::collections::{BTreeMap, VecDeque};

use zlayer_core::command::{Command, DeclaredNode, Outcome};
use zlayer_core::desired::{DesiredState, ItemKey, Lineage};
use zlayer_core::feature_level::MAX;
use zlayer_core::record::{Labels, NodeId};
use zlayer_core::state::desired_key_of;
use zlayer_scheduler::scheduling::{Decision, NodeReport, Undecided};

use super::bug::StaticBug;
use super::invariants::agreement::Agreement;
use super::invariants::{obedience, same_leader};
use super::network::{Envelope, Message, Network};
use super::node::{INTERVAL_MS, Node};
use super::summary::StaticSummary;
use crate::Ms;
use crate::rng::{SimRng, Stream};
use crate::services::failure::ServiceFailure;
use crate::services::host::{self, Host, LEASE_MS};
use crate::services::invariants::convergence::{self, Convergence};
use crate::services::invariants::{Context, Invariant};
use crate::services::operator::{self, OperatorRequest};
use crate::services::specs::{self, Flaw, NAMES};

/// Length of a step.
const TICK_MS: Ms = 100;
/// Time in which links are cut and nodes are killed.
const STORM_MS: Ms = 10 * 60_000;
/// Time without requests right after the faults end.
const HEAL_MS: Ms = 10_000;
/// Final period, in which nothing may change.
const STILL_MS: Ms = 60_000;
/// Time that a node has to answer a probe.
const ANSWER_MS: Ms = 1_000;
/// Facts in the report of a failure.
const FACTS_KEPT: usize = 60;

type Checked = Result<(), (&'static str, String)>;

/// A cluster in mode `static` that runs services.
pub struct StaticWorld {
    seed: u64,
    bug: Option<StaticBug>,
    now: Ms,
    ids: Vec<NodeId>,
    nodes: BTreeMap<NodeId, Node>,
    hosts: BTreeMap<NodeId, Host>,
    network: Network,
    /// Pending requests, each with the node that receives it.
    requests: VecDeque<(NodeId, OperatorRequest)>,
    quiet_since: Option<Ms>,
    faults: SimRng,
    latency: SimRng,
    operator_rng: SimRng,
    agreement: Agreement,
    facts: VecDeque<(Ms, String)>,
    summary: StaticSummary,
}

impl StaticWorld {
    /// Create the world for a seed.
    pub fn new(seed: u64) -> Self {
        let mut operator_rng = SimRng::new(seed, Stream::Scenario);
        let ids: Vec<NodeId> = (1..=operator_rng.between(3, 5)).collect();
        let declared = ids.iter().map(|id| DeclaredNode { id: *id, labels: Labels::new() });
        let mut commands = vec![
            Command::RaiseFeatureLevel { to: MAX },
            Command::DeclareNodes { nodes: declared.collect() },
        ];
        commands.extend(
            ids.iter().map(|id| Command::NoteInventory {
                node_id: *id,
                inventory: Some(host::inventory()),
            }),
        );
        let mut nodes: BTreeMap<_, _> =
            ids.iter().map(|id| (*id, Node::new(*id, &commands))).collect();
        for node in nodes.values_mut() {
            node.start(0, &ids);
        }
        Self {
            seed,
            bug: None,
            now: 0,
            hosts: ids.iter().map(|id| (*id, Host::new(*id))).collect(),
            nodes,
            network: Network::default(),
            requests: VecDeque::new(),
            quiet_since: None,
            faults: SimRng::new(seed, Stream::Faults),
            latency: SimRng::new(seed, Stream::Network),
            operator_rng,
            agreement: Agreement::default(),
            facts: VecDeque::new(),
            summary: StaticSummary { nodes: ids.len() as u64, ..StaticSummary::default() },
            ids,
        }
    }

    /// Plant a bug.
    #[must_use]
    pub fn with_bug(self, bug: StaticBug) -> Self {
        Self { bug: Some(bug), ..self }
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violated invariant, with the events that led to it.
    pub fn run(mut self) -> Result<StaticSummary, Box<ServiceFailure>> {
        let end = STORM_MS + HEAL_MS + convergence::SETTLE_MS + STILL_MS;
        while self.now < end {
            self.now += TICK_MS;
            if let Err((invariant, message)) = self.step() {
                let before = self.facts.into();
                let seed = self.seed;
                let at = self.now;
                let world = "--static";
                return Err(Box::new(ServiceFailure {
                    world,
                    seed,
                    invariant,
                    at,
                    message,
                    before,
                }));
            }
        }
        self.summary.agreed_ms = self.agreement.agreed.map_or(0, |(first, _)| first - STORM_MS);
        Ok(self.summary)
    }

    fn step(&mut self) -> Checked {
        if self.now < STORM_MS {
            self.storm()?;
        } else {
            self.calm();
        }
        self.start_nodes();
        while let Some(envelope) = self.network.arrived(self.now) {
            self.receive(envelope)?;
        }
        for id in self.ids.clone() {
            self.probe(id);
            self.lead(id)?;
            self.work(id);
        }
        self.send_request()?;
        same_leader::check(self.nodes.values()).map_err(|message| ("same_leader", message))?;
        let agreement = self.agreement.check_state(self.now, self.nodes.values(), &self.network);
        agreement.map_err(|message| ("agreement", message))?;
        self.check_convergence(None)
    }

    fn log(&mut self, fact: String) {
        if self.facts.len() == FACTS_KEPT {
            self.facts.pop_front();
        }
        self.facts.push_back((self.now, fact));
    }

    /// Inject random faults and requests.
    fn storm(&mut self) -> Checked {
        if self.faults.once_in(100) {
            let until = self.now + self.faults.skewed(500, 60_000);
            self.summary.faults += 1;
            if self.faults.once_in(3) {
                let id = self.ids[self.faults.below(self.ids.len() as u64) as usize];
                self.kill(id, until)?;
            } else {
                let fact = self.network.cut(&self.ids, until, &mut self.faults);
                self.log(fact);
            }
        }
        if self.operator_rng.once_in(60) {
            let operator_request =
                operator::random_request(&mut self.operator_rng, self.now, &self.ids);
            let receiver = self.ids[self.operator_rng.below(self.ids.len() as u64) as usize];
            self.requests.push_back((receiver, operator_request));
        }
        Ok(())
    }

    /// Kill a node's process, or its whole machine.
    fn kill(&mut self, id: NodeId, until: Ms) -> Checked {
        let is_machine = self.faults.once_in(2);
        let (Some(node), Some(host)) = (self.nodes.get_mut(&id), self.hosts.get_mut(&id)) else {
            return Ok(());
        };
        node.process = None;
        host.daemon = None;
        host.starts_at = until;
        if is_machine {
            host.guard.processes.clear();
            if self.bug == Some(StaticBug::NothingSynced) {
                node.journal.lose(30);
            }
        }
        // Recovery would panic on a state without its peers, before an invariant could notice.
        if self.bug != Some(StaticBug::NothingSynced) {
            node.journal.recover().map_err(|message| ("replay", message))?;
        }
        self.network.forget(id);
        self.log(format!("{id} is killed"));
        Ok(())
    }

    fn start_nodes(&mut self) {
        for (node, host) in self.nodes.values_mut().zip(self.hosts.values_mut()) {
            if node.process.is_none() && self.now >= host.starts_at {
                node.start(self.now, &self.ids);
            }
        }
    }

    /// End all faults; after a while, declare every service again.
    fn calm(&mut self) {
        if self.now == STORM_MS {
            self.network.heal();
            self.hosts.values_mut().for_each(|host| host.starts_at = self.now);
            self.requests.clear();
            self.agreement.begin(self.now);
            self.log("everything is whole".to_owned());
        }
        if self.now == STORM_MS + HEAL_MS {
            for node_id in self.ids.clone() {
                let draining = false;
                let force = false;
                let reason = String::new();
                let draining =
                    Command::SetDraining { node_id, draining, force, keep_serving: false, reason };
                let cordoned = Command::SetCordoned { node_id, cordoned: false };
                self.requests.push_back((node_id, OperatorRequest::Node(draining)));
                self.requests.push_back((node_id, OperatorRequest::Node(cordoned)));
            }
            for name in NAMES {
                let replicas_max = self.ids.len() as u32;
                let replicas = specs::final_replicas(name, &mut self.operator_rng)
                    .map(|count| count.min(replicas_max));
                let spec = specs::spec(name, self.now, Flaw::None, specs::SMALL);
                self.requests.push_back((1, operator::declare(name, spec, replicas)));
            }
        } else if self.now > STORM_MS + HEAL_MS
            && self.requests.is_empty()
            && self.quiet_since.is_none()
        {
            self.quiet_since = Some(self.now);
        }
    }

    /// Send the probes that are due.
    fn probe(&mut self, from: NodeId) {
        let now = self.now;
        let Some(process) = self.nodes.get_mut(&from).and_then(|node| node.process.as_mut()) else {
            return;
        };
        let mut due = Vec::new();
        for (to, next) in process.probes.iter_mut().filter(|(_, next)| now >= **next) {
            *next = now + INTERVAL_MS;
            due.push(*to);
        }
        for to in due {
            let is_open = self.network.is_open(from, to, now);
            let health = self.nodes.get(&to).filter(|_| is_open).and_then(|node| node.health(now));
            let wait = match health {
                Some(_) => self.latency.skewed(10, 400),
                None if is_open => 10,
                None => ANSWER_MS,
            };
            let envelope = Envelope { from: to, to: from, message: Message::Probed(now, health) };
            self.network.send(now + wait, envelope);
        }
    }

    fn receive(&mut self, Envelope { from, to, message }: Envelope) -> Checked {
        match message {
            Message::Probed(_, None) => {
                self.with_node(to, |node, now| node.probe_failed(now, from));
            }
            Message::Probed(sent, Some(health)) => {
                let Some(node) = self.nodes.get(&to) else { return Ok(()) };
                let state = node.journal.state();
                let is_ready = node.health(self.now).is_some_and(|local| local.is_ready);
                let leads = health.leader == to;
                if state.desired_digest() != health.desired && (leads || !is_ready) {
                    if !self.network.is_open(to, from, self.now) {
                        self.with_node(to, |node, now| node.probe_failed(now, from));
                        return Ok(());
                    }
                    self.reconcile(to, from)?;
                }
                self.with_node(to, |node, now| {
                    if let Some(process) = &mut node.process {
                        process.view.caught_up(from, health.is_ready);
                    }
                    if health.is_ready {
                        node.probe_succeeded(now, sent, from, health.leader);
                    } else {
                        node.probe_failed(now, from);
                    }
                });
            }
            Message::Copy(item) => drop(self.adopt_from_leader(to, from, *item)?),
            Message::Report(report) => self.take_report(to, from, report),
        }
        Ok(())
    }

    /// Call `work` on a node if it is running.
    fn with_node(&mut self, id: NodeId, work: impl FnOnce(&mut Node, Ms)) {
        if let Some(node) = self.nodes.get_mut(&id).filter(|node| node.process.is_some()) {
            work(node, self.now);
        }
    }

    /// Return the desired state that `from` has and `to` is missing.
    fn missing_items(&self, from: NodeId, to: NodeId) -> Vec<DesiredState> {
        let (Some(from), Some(to)) = (self.nodes.get(&from), self.nodes.get(&to)) else {
            return Vec::new();
        };
        from.journal.state().desired_state_missing_from(to.journal.state().lineages()).collect()
    }

    /// Adopt the changes that `peer` has and `local` is missing. If `local` leads, also send `peer`
    /// the changes that it is missing.
    fn reconcile(&mut self, local: NodeId, peer: NodeId) -> Checked {
        if self.bug == Some(StaticBug::NothingRepaired) {
            return Ok(());
        }
        let missing = self.missing_items(peer, local);
        let is_new = !missing.is_empty();
        for item in missing {
            self.adopt(local, item);
        }
        self.with_node(local, |node, _| {
            let planner = node.process.as_mut().and_then(|process| process.planner.as_mut());
            if let Some(planner) = planner.filter(|_| is_new) {
                planner.reload();
            }
        });
        let leads = self.nodes.get(&local).is_some_and(|node| node.leader() == local);
        if leads && self.bug != Some(StaticBug::OthersForgotten) {
            for item in self.missing_items(local, peer) {
                if !self.adopt_from_leader(peer, local, item)? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Adopt another node's decision if that node is the leader; return whether it was adopted.
    fn adopt_from_leader(
        &mut self,
        local: NodeId,
        from: NodeId,
        item: DesiredState,
    ) -> Result<bool, (&'static str, String)> {
        let Some(node) = self.nodes.get_mut(&local).filter(|node| node.process.is_some()) else {
            return Ok(false);
        };
        if node.leader() != from && self.bug != Some(StaticBug::AnybodyObeyed) {
            return Ok(false);
        }
        obedience::check(node, from).map_err(|message| ("obedience", message))?;
        self.adopt(local, item);
        Ok(true)
    }

    fn adopt(&mut self, id: NodeId, item: DesiredState) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let stored = node.journal.state().lineages().get(&item.item.key());
        let is_concurrent =
            |local: &Lineage| !local.covers(&item.lineage) && !item.lineage.covers(local);
        self.summary.conflicts += u64::from(stored.is_some_and(is_concurrent));
        node.journal.apply(self.now, Command::Adopt { items: vec![item] });
    }

    /// Run a node's planner if the node is the leader.
    fn lead(&mut self, id: NodeId) -> Checked {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if node.lead(self.now, self.bug) {
            self.summary.leaders += 1;
            self.log(format!("{id} leads"));
        }
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        let time = node.time(self.now);
        let state = node.journal.state();
        let Some(planner) = node.process.as_mut().and_then(|process| process.planner.as_mut())
        else {
            return Ok(());
        };
        planner.follow(state, time);
        let drafts = planner.take_due(state, time);
        let decisions: Vec<Decision> =
            drafts.into_iter().filter_map(|draft| planner.decide(draft, time)).collect();
        decisions.iter().try_for_each(|decision| self.commit(id, decision))
    }

    fn commit(&mut self, id: NodeId, decision: &Decision) -> Checked {
        if let Command::ChangeService { step, .. } = &decision.command {
            self.check_convergence(Some((decision, step)))?;
        }
        let outcome = self.decide(id, decision.command.clone());
        let is_written = matches!(outcome, Some(Outcome::Written { .. }));
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        let time = node.time(now);
        if let Some(planner) = node.process.as_mut().and_then(|process| process.planner.as_mut()) {
            if is_written {
                planner.committed(decision, node.journal.state(), time);
            } else {
                planner.undone(decision);
            }
        }
        Ok(())
    }

    /// Apply a leader's decision, and copy it to the others.
    fn decide(&mut self, leader: NodeId, command: Command) -> Option<Outcome> {
        let node = self.nodes.get_mut(&leader)?;
        let time = node.time(self.now);
        let key = desired_key_of(&command);
        let is_backed = node.process.as_ref()?.view.is_backed(time);
        let command = Command::ByLeader { leader, is_backed, command: Box::new(command) };
        let outcome = node.journal.apply(self.now, command);
        self.summary.changes += 1;
        self.agreement.changed(self.now);
        if let Some(item) = key.as_ref().and_then(|key| node.journal.state().desired_item(key)) {
            for to in self.ids.iter().copied().filter(|to| *to != leader) {
                if self.network.is_open(leader, to, self.now) {
                    let message = Message::Copy(Box::new(item.clone()));
                    let at = self.now + self.latency.skewed(10, 500);
                    self.network.send(at, Envelope { from: leader, to, message });
                }
            }
        }
        self.log(format!(
            "{leader} decides on {}",
            key.as_ref().map_or(String::new(), describe_key)
        ));
        Some(outcome)
    }

    /// Let a node's daemon and guard do their work, and report to the leader.
    fn work(&mut self, id: NodeId) {
        let now = self.now;
        let bug = self.bug;
        let (Some(node), Some(host)) = (self.nodes.get_mut(&id), self.hosts.get_mut(&id)) else {
            return;
        };
        host.guard.step(now, true);
        if !node.health(now).is_some_and(|health| health.is_ready) {
            return;
        }
        host.guard.lease_until = now + LEASE_MS;
        let state = node.journal.state();
        let daemon = host.daemon.get_or_insert_default();
        daemon.watch(state, id, false);
        let (actions, is_new) = daemon.step(now, state, &mut host.guard, None, &mut self.latency);
        self.summary.started += actions.started.len() as u64;
        // Resend periodically, because the leader may have changed.
        if !is_new && !now.is_multiple_of(INTERVAL_MS) {
            return;
        }
        let Some(report) = &daemon.reported else { return };
        let revision = match bug {
            Some(StaticBug::ForeignRevision) => report.revision,
            _ => state.shared_revision(id, report.revision),
        };
        let to = node.leader();
        let report = NodeReport { revision, ..report.clone() };
        if to == id || self.network.is_open(id, to, now) {
            let at = now + self.latency.skewed(10, 500);
            self.network.send(at, Envelope { from: id, to, message: Message::Report(report) });
        }
    }

    fn take_report(&mut self, leader: NodeId, from: NodeId, report: NodeReport) {
        let bug = self.bug;
        self.with_node(leader, |node, now| {
            let time = node.time(now);
            let state = node.journal.state();
            let revision = match bug {
                Some(StaticBug::ForeignRevision) => report.revision,
                _ => state.own_revision(from, report.revision),
            };
            let reports = [(from, NodeReport { revision, ..report })];
            if let Some(planner) =
                node.process.as_mut().and_then(|process| process.planner.as_mut())
            {
                planner.take_reports(state, time, &reports);
            }
        });
    }

    /// Send the oldest request to the node that its receiver regards as the leader.
    fn send_request(&mut self) -> Checked {
        let Some((receiver, operator_request)) = self.requests.pop_front() else { return Ok(()) };
        let leader = self.nodes.get(&receiver).map_or(receiver, Node::leader);
        let is_open = receiver == leader || self.network.is_open(receiver, leader, self.now);
        let node = self.nodes.get_mut(&leader).filter(|node| is_open && node.leader() == leader);
        let now = self.now;
        let leading = node.and_then(|node| {
            let time = node.time(now);
            let planner = node.process.as_mut()?.planner.as_mut()?;
            Some((planner, node.journal.state(), time))
        });
        let Some((planner, state, time)) = leading else {
            if now >= STORM_MS {
                self.requests.push_back((receiver, operator_request));
            }
            return Ok(());
        };
        match operator_request {
            OperatorRequest::Node(command) => drop(self.decide(leader, command)),
            OperatorRequest::Service(request) => match planner.draft(state, &request, time) {
                Ok(draft) => {
                    if let Some(decision) = planner.decide(draft, time) {
                        self.commit(leader, &decision)?;
                    }
                }
                Err(Undecided::Busy) => {
                    self.requests.push_back((receiver, OperatorRequest::Service(request)));
                }
                // A service that is being removed can be declared again once it is gone.
                Err(Undecided::Refused(_)) if now >= STORM_MS => {
                    self.requests.push_back((receiver, OperatorRequest::Service(request)));
                }
                Err(Undecided::Refused(_)) => {}
            },
        }
        Ok(())
    }

    /// Compare what runs with the state declared on the node with the lowest id, or check a change
    /// of that state.
    fn check_convergence(
        &mut self,
        change: Option<(&Decision, &zlayer_core::service::ServiceStep)>,
    ) -> Checked {
        let Some(lowest) = self.nodes.values().next() else { return Ok(()) };
        let context = Context {
            proposals: None,
            now: self.now,
            state: lowest.journal.state(),
            hosts: &self.hosts,
            planner: None,
            quiet_since: self.quiet_since,
        };
        let checked = match change {
            Some((decision, step)) => Convergence.check_decision(&context, &decision.service, step),
            None => Convergence.check_state(&context),
        };
        checked.map_err(|message| (Convergence.name(), message))
    }
}

fn describe_key(key: &ItemKey) -> String {
    match key {
        ItemKey::Service(name) => name.clone(),
        ItemKey::Node(id) => format!("node {id}"),
        ItemKey::ApiToken(name) => format!("API token {name}"),
        ItemKey::Secret(name) => format!("secret {name}"),
    }
}
