//! Model of the cluster: a leader, its log, and machines with disks.

use std::collections::BTreeSet;
use std::fmt;

use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::MAX;
use zlayer_core::record::{Inventory, Liveness, NodeId};
use zlayer_core::service::{Run, ServiceVerb, SlotVolumes, Spec, Volume, VolumeChange};
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_scheduler::scheduling::{Decision, Planner, ServiceRequest};

use super::bug::VolumeBug;
use super::machine::{Machine, SERVICE, SHARED, VOLUME};
use super::truth::{Checked, EMPTY, Truth};
use crate::Ms;
use crate::journal::{EPOCH_MS, Journal};
use crate::rng::SimRng;

/// Length of a step.
pub(super) const TICK_MS: Ms = 500;
const MACHINES: usize = 3;

/// Statistics of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeSummary {
    /// Moves and imports that switched to their copies.
    pub switched: u64,
    /// Moves and imports that ended without switching.
    pub cut: u64,
    /// Volumes that were adopted.
    pub adopted: u64,
    /// Restores of a backup.
    pub restores: u64,
    /// Removals of nodes that were refused.
    pub refused: u64,
}

impl fmt::Display for VolumeSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { switched, cut, adopted, restores, refused } = self;
        write!(
            f,
            "{switched} transfers done, {cut} cut, {adopted} volumes adopted, {restores} restores, \
             {refused} removals refused"
        )
    }
}

pub(super) struct Cluster {
    pub(super) now: Ms,
    /// The name under which the volumes are recorded.
    pub(super) key: &'static str,
    pub(super) journal: Journal,
    pub(super) planner: Planner,
    pub(super) machines: Vec<Machine>,
    pub(super) truth: Truth,
    pub(super) rng: SimRng,
    pub(super) bug: Option<VolumeBug>,
    pub(super) facts: Vec<(Ms, String)>,
    pub(super) summary: VolumeSummary,
    /// The nodes of the last restored backup that have not reported yet.
    pub(super) unreported: BTreeSet<NodeId>,
    enrolled: u64,
}

impl Cluster {
    pub(super) fn new(rng: SimRng, bug: Option<VolumeBug>, is_shared: bool) -> Self {
        let key = if is_shared { SHARED } else { SERVICE };
        let mut cluster = Self {
            key,
            now: 0,
            journal: Journal::new(),
            planner: Planner::default(),
            machines: (0..MACHINES)
                .map(|_| Machine { is_up: true, key, ..Machine::default() })
                .collect(),
            truth: Truth::default(),
            rng,
            bug,
            facts: Vec::new(),
            summary: VolumeSummary::default(),
            unreported: BTreeSet::new(),
            enrolled: 0,
        };
        cluster.journal.apply(0, Command::RaiseFeatureLevel { to: MAX });
        (0..MACHINES).for_each(|index| cluster.enrol(index));
        cluster
    }

    pub(super) fn log(&mut self, fact: String) {
        self.facts.push((self.now, fact));
    }

    /// Enrol a machine as a new node. It keeps its disk, and stops its replicas.
    pub(super) fn enrol(&mut self, index: usize) {
        let (jti, token) = self.journal.token(1);
        self.journal.apply(self.now, token);
        self.enrolled += 1;
        let Some(node_id) = self.journal.enrol(self.now, &jti, self.enrolled) else { return };
        let feature_level = Some(MAX);
        let inventory = Some(Inventory { feature_level, ..Inventory::default() });
        self.journal.apply(self.now, Command::NoteInventory { node_id, inventory });
        let machine = &mut self.machines[index];
        machine.node = node_id;
        machine.last_report = None;
        machine.running.clear();
        self.log(format!("machine {index} enrols as node {node_id}"));
    }

    /// Elect a new leader.
    pub(super) fn elect(&mut self) {
        self.planner = Planner::default();
        for machine in &mut self.machines {
            machine.last_report = None;
        }
        self.log("another server leads".to_owned());
    }

    pub(super) fn record(&self, slot: u32) -> Option<SlotVolumes> {
        self.journal.state().volumes().of_slot(self.key, slot).cloned()
    }

    /// Return the machine that a stream to this node reaches.
    pub(super) fn reachable_machine(&mut self, node: NodeId) -> Option<&mut Machine> {
        self.journal.state().node(node)?;
        self.machines.iter_mut().find(|machine| machine.is_up && machine.node == node)
    }

    /// Whether any disk has the content that a slot last wrote.
    pub(super) fn has_latest_data(&self, slot: u32) -> bool {
        let mut copies = self.machines.iter().flat_map(|machine| machine.copies(slot));
        copies.any(|(_, content)| Some(content) == self.truth.last(slot))
    }

    /// Propose a step of an operation on a slot; return whether the log accepted it.
    pub(super) fn change(&mut self, slot: u32, token: u64, change: VolumeChange) -> bool {
        let fact = (change != VolumeChange::Renew).then(|| format!("slot {slot}: {change:?}"));
        let command = Command::ChangeVolumes { service: self.key.to_owned(), slot, token, change };
        let outcome = self.journal.apply(self.now, command);
        self.facts.extend(fact.map(|fact| (self.now, format!("{fact}: {outcome:?}"))));
        outcome == Outcome::Done
    }

    /// Declare the service with this many replicas; return whether the leader could decide. With a
    /// shared volume, the number also determines whether a second service is applied or removed.
    pub(super) fn declare(&mut self, replicas: u32) -> Checked<bool> {
        self.step()?;
        let mut spec = Spec::new(Run::Exec(vec!["database".into()]));
        spec.volumes
            .insert(VOLUME.to_owned(), Volume { shared: self.key == SHARED, ..Volume::default() });
        spec.update.healthy_for_ms = 0;
        spec.update.parallel = 3;
        let verb = ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) };
        if self.key == SHARED {
            self.send_request(
                "web",
                if replicas == 2 { ServiceVerb::Remove } else { verb.clone() },
            )?;
        }
        self.log(format!("apply with {replicas} replicas"));
        self.send_request(SERVICE, verb)
    }

    fn send_request(&mut self, name: &str, verb: ServiceVerb) -> Checked<bool> {
        let request = ServiceRequest {
            name: name.to_owned(),
            verb,
            actor: String::new(),
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        let now = MonoMs(self.now);
        self.planner.follow(self.journal.state(), now);
        let draft = self.planner.draft(self.journal.state(), &request, now).ok();
        let Some(decision) = draft.and_then(|draft| self.planner.decide(draft, now)) else {
            return Ok(false);
        };
        self.commit(&decision).map(|()| true)
    }

    fn commit(&mut self, decision: &Decision) -> Checked {
        let change = &decision.change;
        let slot = |declared_slot: u32| if self.key == SHARED { 0 } else { declared_slot };
        let start: Vec<_> =
            change.start.iter().map(|new| (slot(new.slot), new.grant.node)).collect();
        for (slot, _) in &start {
            // The leader can know of data that the log has forgotten only if a worker has reported
            // it, or its report is still awaited.
            let last = self.truth.last(*slot);
            let reveals_data = |machine: &Machine| {
                let is_awaited = self.unreported.contains(&machine.node)
                    && self.journal.state().node(machine.node).is_some();
                (is_awaited || machine.last_report.is_some())
                    && machine.copies(*slot).any(|(_, content)| Some(content) == last)
            };
            if self.record(*slot).is_none() && !self.machines.iter().any(reveals_data) {
                self.truth.allow_start_on(*slot, EMPTY);
                // The documentation tells the operator to delete the old data. Otherwise two copies
                // would both be the latest.
                for machine in &mut self.machines {
                    machine.disk.remove(slot);
                }
            }
        }
        if !start.is_empty() || !change.stop.is_empty() {
            self.log(format!("start {start:?}, stop {:?}", change.stop));
        }
        match self.journal.apply(self.now, decision.command.clone()) {
            Outcome::Written { .. } => {}
            outcome => return Err(("progress", format!("the log refuses: {outcome:?}"))),
        }
        self.planner.committed(decision, self.journal.state(), MonoMs(self.now));
        Ok(())
    }

    pub(super) fn step(&mut self) -> Checked {
        self.now += TICK_MS;
        #[cfg(feature = "planted-bugs")]
        self.planner.plant(match self.bug {
            Some(VolumeBug::FoundIgnored) => {
                Some(zlayer_scheduler::reconcile::PlanBug::FoundVolumeIgnored)
            }
            Some(VolumeBug::MadeForgotten) => {
                Some(zlayer_scheduler::reconcile::PlanBug::MadeVolumeForgotten)
            }
            _ => None,
        });
        let nodes: Vec<NodeId> = self.journal.state().nodes().map(|node| node.id).collect();
        for node in nodes {
            let to = if self.reachable_machine(node).is_some() {
                Liveness::Ready
            } else {
                Liveness::Unreachable
            };
            self.journal.set_liveness(self.now, node, to);
        }
        let state = self.journal.state();
        let now = MonoMs(self.now);
        let mut reports = Vec::new();
        for machine in &mut self.machines {
            if state.node(machine.node).is_none() {
                machine.last_report = None;
                machine.running.clear();
            } else if machine.is_up {
                let report = machine.step(state, &mut self.truth, self.bug)?;
                if machine.last_report.as_ref() != Some(&report) {
                    self.unreported.remove(&machine.node);
                    reports.push((machine.node, machine.last_report.insert(report).clone()));
                }
            }
        }
        self.planner.set_time(now, UnixMs(EPOCH_MS + self.now));
        self.planner.take_reports(state, now, &reports);
        for draft in self.planner.take_due(state, now) {
            if let Some(decision) = self.planner.decide(draft, now) {
                self.commit(&decision)?;
            }
        }
        if let Some(notes) = self.planner.take_disk_notes(self.journal.state(), now) {
            self.journal.apply(self.now, notes);
        }
        Ok(())
    }
}
