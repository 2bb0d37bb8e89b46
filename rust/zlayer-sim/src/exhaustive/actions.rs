//! The initial state of a world, the steps that are possible in it, and their effects.

use zlayer_core::command::Command;
use zlayer_core::feature_level;
use zlayer_core::job::{JobSpec, JobVerb};
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::{Ipv4Text, NetworkSupport, NodeNetwork};
use zlayer_core::project::{ProjectRecord, Quota, local_name, sibling};
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::record::{Inventory, NodeId, PortRange, Value};
use zlayer_core::service::{Run, ServiceRecord, ServiceVerb, Spec, VolumeChange};
use zlayer_core::time::UnixMs;
use zlayer_scheduler::scheduling::Undecided;
use zlayer_scheduler::verdict::HealthState;

use super::breach::{Breach, Checked, require};
use super::copy::{SLOT, VolumeCopy};
use super::leader::Leader;
use super::machine::{Admission, Machine, Worker};
use super::process::{Phase, Process};
use super::promises::{Gap, Observations, Requests, needs_outage};
use super::release::{LARGE_GIB, MACHINE_GIB, OVERSIZED_GIB, Program, Release, SMALL_GIB};
use super::shape::{
    CLIENT, DEPENDANT, LABEL, MIGRATION, PRIVATE_RANGE, PROJECT, SECRET, SERVICE, Setting, Shape,
    join_network,
};
use super::step::{NodeStep, Rival, Step};
use super::world::World;
use crate::Ms;
use crate::journal::{EPOCH_MS, Journal};

/// Delay before a request is retried with a leader that still waits for reports. It is too short
/// for those reports to arrive.
const RETRY_MS: Ms = 600;
/// Deadline for the first version to be deployed and the cluster to come to rest.
const DEPLOY_MS: Ms = 600_000;

impl World {
    /// Create a cluster on which the first version serves.
    pub(super) fn new(shape: Shape) -> Checked<Self> {
        let mut journal = Journal::new();
        journal.apply(0, Command::RaiseFeatureLevel { to: feature_level::MAX });
        journal.apply(0, put_project(full_quota(shape)));
        journal.apply(0, put_secret(1));
        let machines = (1..=shape.nodes).filter_map(|key| enrol(&mut journal, key)).collect();
        let replicas = (!shape.has(Setting::PerNode)).then_some(shape.replicas.into());
        let spec = shape.spec(shape.first_release()).into();
        let mut leader = Leader::new(journal.state().clone());
        leader.append(
            0,
            Command::ChangeService {
                name: SERVICE.to_owned(),
                if_revision: 0,
                verb: Some(ServiceVerb::Apply { replicas, spec }),
                step: Box::default(),
            },
        )?;
        let mut world = Self {
            shape,
            now: 0,
            declared: leader.declared()?,
            status: leader.status(0)?,
            leader,
            machines,
            copy: None,
            data_format: 0,
            requests: Requests::default(),
            observations: Observations::default(),
            is_at_rest: false,
            is_leader_new: false,
            is_requesting: false,
            recent_states: Vec::new(),
            trace: None,
        };
        world.react()?;
        if shape.has(Setting::Networked) {
            world.start_client()?;
        }
        if shape.has(Setting::Needed) {
            world.start_dependant()?;
        }
        world.wait_for_deployment()?;
        if shape.has(Setting::PausedDependant) {
            world.request(DEPENDANT, &ServiceVerb::Restart)?;
            world.request(DEPENDANT, &ServiceVerb::Pause)?;
            world.react()?;
            world.wait_for_deployment()?;
        }
        world.check_rest().map(|()| world)
    }

    fn wait_for_deployment(&mut self) -> Checked {
        self.is_at_rest = false;
        while !self.is_at_rest {
            require(self.now < DEPLOY_MS, "the first version never comes to rest")?;
            self.wait()?;
        }
        Ok(())
    }

    /// Return the steps to try. If several machines are in the same state, only the first gets
    /// steps.
    pub(super) fn steps(&self) -> impl Iterator<Item = Step> {
        let hashes: Vec<u64> =
            self.machines.iter().map(|machine| self.machine_fingerprint(machine)).collect();
        Step::all().filter(|step| self.allows(*step)).filter(move |step| match *step {
            Step::On(index, _) => {
                !hashes[..usize::from(index)].contains(&hashes[usize::from(index)])
            }
            // Elsewhere, a restart adds little to a good update.
            Step::Restart => self.shape.has(Setting::Slow) || self.shape.has(Setting::Needed),
            step => step != Step::Wait,
        })
    }

    /// Return the next step with which an operator brings a cluster at rest back to normal.
    pub(super) fn next_repair(&self) -> Option<Step> {
        let needs_fix = self.scene().is_version_obsolete() || self.scene().holds_bad_version();
        let can_be_updated = needs_fix && !needs_outage(self.scene());
        let new_version = can_be_updated.then_some(Step::Apply(Program::Good));
        let repairs = [Step::Heal, Step::Reopen, Step::RemoveRivals].into_iter();
        repairs.chain(new_version).chain([Step::Resume]).find(|step| self.allows(*step))
    }

    /// Whether a step is possible now, and is not equivalent to another step.
    pub(super) fn allows(&self, step: Step) -> bool {
        let Self { shape, declared, requests, machines, .. } = self;
        let is_crowded = shape.has(Setting::Crowded);
        match step {
            // The leader refuses a version that exceeds the quota.
            Step::Apply(_) | Step::ApplySingle if requests.has_lowered_quota => false,
            Step::Apply(Program::Unfetchable) => shape.has(Setting::Fragile),
            Step::Wait | Step::Apply(_) | Step::Restart | Step::Secret | Step::NewLeader => true,
            Step::Pause => {
                shape.has(Setting::Pausable)
                    && !declared.is_paused
                    && !self.scene().is_as_declared()
            }
            Step::BreakDependant => {
                shape.has(Setting::Needed) && !machines.iter().any(|other| other.breaks_dependants)
            }
            Step::Resume if declared.is_paused => true,
            Step::ApplyOversized => !shape.has(Setting::Quota),
            Step::LowerQuota => shape.has(Setting::Quota) && !requests.has_lowered_quota,
            Step::ApplySmall(_) => is_crowded,
            Step::ApplySingle | Step::Rebalance => declared.replicas > 1,
            Step::Rollback => self.newest_version() > 1,
            // Several small replicas could share a machine, and then have no way back to a large
            // version.
            Step::Scale(replicas) if is_crowded || shape.has(Setting::Quota) => {
                u32::from(replicas) < declared.replicas
            }
            Step::Scale(replicas) => {
                let is_fixed = shape.has(Setting::PerNode) || shape.has(Setting::Singleton);
                !is_fixed && u32::from(replicas) != declared.replicas
            }
            Step::Resume => {
                let may_be_held = self.is_at_rest || self.status.health == HealthState::Failed;
                self.status.is_alarm && may_be_held && !requests.has_just_resumed
            }
            Step::Export => self.copy_source().is_some(),
            Step::AbortCopy => self.copy.is_some(),
            Step::Submit(rival) => is_crowded && !requests.rivals.contains_key(&rival),
            Step::RemoveRivals => requests.has_rivals(),
            Step::CutAll => machines.iter().filter(|machine| machine.is_working()).count() > 1,
            Step::Heal => {
                machines.iter().any(Machine::has_fault)
                    || self.observations.twins.0.values().any(|twin| twin.has_fault)
            }
            Step::Reopen => self.scene().is_restricted(),
            Step::On(index, step) => machines
                .get(usize::from(index))
                .is_some_and(|machine| self.allows_on(machine, step)),
        }
    }

    fn allows_on(&self, machine: &Machine, step: NodeStep) -> bool {
        let is_open = machine.admission == Admission::Open;
        let is_up = machine.worker == Worker::Up;
        let is_fragile = self.shape.has(Setting::Fragile);
        match step {
            NodeStep::Cordon => is_open,
            NodeStep::Drain => machine.admission != Admission::Drained,
            NodeStep::DrainKeepServing => {
                is_open
                    && (self.shape.stops_first() || self.shape.has(Setting::Pinned) || is_fragile)
            }
            NodeStep::Relabel => self.shape.has(Setting::Selective) && machine.has_label,
            NodeStep::Exit | NodeStep::End => {
                is_fragile && is_up && machine.processes.iter().any(is_healthy)
            }
            NodeStep::Break => is_fragile && !machine.is_broken && machine.processes.is_empty(),
            NodeStep::MoveTo => {
                let is_other = self.copy_source().is_some_and(|node| node != machine.node);
                let is_empty = machine.used_gib() == 0 && machine.disk.is_empty();
                let has_room = is_empty || !self.shape.has(Setting::Crowded);
                is_other && machine.takes_new_slots() && machine.is_working() && has_room
            }
            NodeStep::Cut => machine.is_working(),
            NodeStep::PowerOff => {
                machine.is_working()
                    && (!machine.processes.is_empty() || machine.hub.client.is_some())
            }
            NodeStep::Block => self.shape.has(Setting::Networked) && !machine.hub.is_blocked,
            NodeStep::ShutDown => is_up && !machine.processes.is_empty(),
            // The model's replicas do not crash while their worker is away, so a restart would
            // interrupt a crash loop.
            NodeStep::Restart => {
                let is_looping = |process: &Process| {
                    process.phase == Phase::UpBriefly && !process.seems_to_serve()
                };
                is_up
                    && (machine.has_process_in(Phase::Healthy) || machine.hub.client.is_some())
                    && !machine.processes.iter().any(is_looping)
            }
            NodeStep::Unhealthy | NodeStep::CrashLoop => {
                is_up && machine.processes.iter().any(is_healthy)
            }
            // Until the stall is noticed, a flaky replica would pass for a good one.
            NodeStep::Stall => is_up && !machine.has_process_in(Phase::UpBriefly),
            NodeStep::Back => {
                let faulty = self.machines.iter().filter(|other| other.has_fault());
                machine.has_fault() && faulty.count() > 1
            }
        }
    }

    /// Take a step, and check its immediate effects.
    pub(super) fn take_step(&mut self, step: Step) -> Checked {
        let result = if step == Step::Wait {
            self.wait()
        } else {
            self.log(|_| step.to_string());
            self.recent_states.clear();
            self.observations.cut_off_at_stop.clear();
            self.is_at_rest = false;
            // The end of a pause may be what lets an update fail, so a hold can still follow.
            self.requests.has_just_resumed = step == Step::Resume && !self.declared.is_paused;
            self.record_disturbance(step);
            self.execute(step).and_then(|()| self.react())
        };
        self.log(Self::describe);
        result
    }

    /// Record whether a step gives the current change of version a reason to fail.
    fn record_disturbance(&mut self, step: Step) {
        match step {
            Step::Apply(_) | Step::ApplySmall(_) | Step::ApplySingle | Step::Resume => {
                let has_failed = self.machines.iter().any(|machine| machine.has_failed);
                self.requests.is_disturbed &= has_failed || !self.scene().is_calm();
            }
            Step::On(..) | Step::CutAll | Step::Export | Step::Submit(_) | Step::LowerQuota => {
                self.requests.is_disturbed = true;
            }
            _ => {}
        }
    }

    /// Run `append`, which writes an operator's request to the log.
    fn as_request(&mut self, append: impl FnOnce(&mut Self) -> Checked) -> Checked {
        self.is_requesting = true;
        let result = append(self);
        self.is_requesting = false;
        result
    }

    fn heal(&mut self, index: usize) {
        self.machines[index].heal(self.now);
        self.observations.twins.heal(self.machines[index].node);
    }

    fn execute(&mut self, step: Step) -> Checked {
        let now = self.now;
        let usual_gib = self.shape.first_release().memory_gib;
        match step {
            Step::Wait => {}
            Step::Apply(program) => self.apply(program, usual_gib, None)?,
            Step::ApplySmall(program) => self.apply(program, SMALL_GIB, None)?,
            Step::ApplyOversized => self.apply(Program::Good, OVERSIZED_GIB, None)?,
            Step::ApplySingle => {
                self.requests.has_scaled_down = true;
                self.apply(Program::Good, usual_gib, Some(1))?;
            }
            Step::Rollback => self.request(SERVICE, &ServiceVerb::RollBack { to: None })?,
            Step::Restart => self.request(SERVICE, &ServiceVerb::Restart)?,
            Step::Pause => self.request(SERVICE, &ServiceVerb::Pause)?,
            Step::Secret => self.change_secret()?,
            Step::BreakDependant => {
                self.machines.iter_mut().for_each(|machine| machine.breaks_dependants = true);
            }
            Step::LowerQuota => {
                self.requests.has_lowered_quota = true;
                self.append(put_project(Some(1 << 20)))?;
            }
            Step::Scale(replicas) => {
                self.requests.has_scaled_down |= u32::from(replicas) < self.declared.replicas;
                self.request(SERVICE, &ServiceVerb::Scale { replicas: replicas.into() })?;
            }
            Step::Rebalance => {
                self.requests.has_rebalanced = true;
                self.request(SERVICE, &ServiceVerb::Rebalance { max_moves: 3 })?;
            }
            Step::Resume => {
                self.requests.has_overridden |= self.shape.has(Setting::Networked);
                self.request(SERVICE, &ServiceVerb::Resume)?;
            }
            Step::Export => self.begin_copy(None)?,
            Step::AbortCopy => {
                self.copy = None;
                self.requests.is_copying = false;
            }
            Step::Submit(rival) => self.submit(rival)?,
            Step::RemoveRivals => self.remove_rivals()?,
            Step::NewLeader => {
                self.leader = Leader::new(self.leader.state.clone());
                self.is_leader_new = true;
                for machine in &mut self.machines {
                    machine.has_reported = false;
                    if machine.is_working() {
                        machine.enter(Worker::Connecting, now);
                    }
                }
            }
            Step::CutAll => {
                let working = self.machines.iter_mut().filter(|machine| machine.is_working());
                working.for_each(|machine| machine.enter(Worker::Silent, now));
            }
            Step::Heal => (0..self.machines.len()).for_each(|index| self.heal(index)),
            Step::Reopen => self.reopen()?,
            Step::On(index, step) => self.execute_on(index.into(), step)?,
        }
        Ok(())
    }

    fn execute_on(&mut self, index: usize, step: NodeStep) -> Checked {
        let now = self.now;
        let node = self.machines[index].node;
        let machine = &mut self.machines[index];
        match step {
            NodeStep::Cordon => return self.set_admission(index, Admission::Cordoned),
            NodeStep::Drain => return self.set_admission(index, Admission::Drained),
            NodeStep::DrainKeepServing => {
                return self.set_admission(index, Admission::DrainedKeepServing);
            }
            NodeStep::Relabel => {
                machine.has_label = false;
                return self.append(set_label(node, "other"));
            }
            NodeStep::MoveTo => return self.begin_copy(Some(node)),
            NodeStep::Restart => {
                machine.enter(Worker::Restarting, now);
                return self.leader.take_reports(now, &[(node, machine.restart_notice())]);
            }
            NodeStep::Cut => machine.enter(Worker::Silent, now),
            NodeStep::PowerOff => {
                machine.enter(Worker::Silent, now);
                machine.lose_power();
            }
            NodeStep::ShutDown => machine.enter(Worker::ShuttingDown, now),
            NodeStep::Stall => machine.enter(Worker::Stalling, now),
            NodeStep::Unhealthy => {
                let healthy = machine.processes.iter_mut().filter(|process| is_healthy(process));
                healthy.for_each(|process| process.phase = Phase::Unhealthy);
            }
            NodeStep::End => {
                if let Some(process) = machine.processes.iter_mut().find(|other| is_healthy(other))
                {
                    process.phase = Phase::Ended;
                }
            }
            NodeStep::Break => machine.is_broken = true,
            NodeStep::CrashLoop | NodeStep::Exit => {
                if let Some(process) =
                    machine.processes.iter_mut().find(|candidate| is_healthy(candidate))
                {
                    process.is_damaged = step == NodeStep::CrashLoop;
                    process.exit(now);
                }
            }
            NodeStep::Block => machine.hub.is_blocked = true,
            NodeStep::Back => self.heal(index),
        }
        self.machines[index].has_failed |= !matches!(step, NodeStep::Cut | NodeStep::Back);
        Ok(())
    }

    fn change_secret(&mut self) -> Checked {
        for machine in &mut self.machines {
            machine.processes.iter_mut().for_each(|process| process.is_stale = true);
            machine.dependants.values_mut().for_each(|dependant| dependant.is_stale = true);
        }
        self.append(put_secret(self.leader.state.applied_index() + 1))
    }

    fn reopen(&mut self) -> Checked {
        if std::mem::take(&mut self.requests.has_lowered_quota) {
            self.append(put_project(full_quota(self.shape)))?;
        }
        for index in 0..self.machines.len() {
            if !std::mem::replace(&mut self.machines[index].has_label, true) {
                self.append(set_label(self.machines[index].node, "web"))?;
            }
            self.set_admission(index, Admission::Open)?;
        }
        Ok(())
    }

    fn set_admission(&mut self, index: usize, admission: Admission) -> Checked {
        let node_id = self.machines[index].node;
        let previous = std::mem::replace(&mut self.machines[index].admission, admission);
        if previous.is_drain() || admission.is_drain() {
            self.append(Command::SetDraining {
                node_id,
                draining: admission.is_drain(),
                force: false,
                keep_serving: admission == Admission::DrainedKeepServing,
                reason: String::new(),
            })?;
        }
        if [previous, admission].contains(&Admission::Cordoned) {
            let cordoned = admission == Admission::Cordoned;
            self.append(Command::SetCordoned { node_id, cordoned })?;
        }
        Ok(())
    }

    fn newest_version(&self) -> u64 {
        self.leader.service().map_or(0, ServiceRecord::newest)
    }

    /// Apply a new build of the service under test.
    fn apply(&mut self, program: Program, memory_gib: u64, replicas: Option<u32>) -> Checked {
        let release = Release { program, build: self.newest_version() + 1, memory_gib };
        let spec = self.shape.spec(release).into();
        self.request(SERVICE, &ServiceVerb::Apply { replicas, spec })
    }

    /// Start the client on the last machine. It needs no memory, and can run nowhere else.
    fn start_client(&mut self) -> Checked {
        let mut spec = Spec::new(Run::Exec(vec!["client".to_owned()]));
        join_network(&mut spec);
        spec.place.node = self.machines.last().map(|machine| machine.node);
        spec.update.healthy_for_ms = 0;
        self.request(CLIENT, &ServiceVerb::Apply { replicas: Some(1), spec: spec.into() })?;
        self.react()
    }

    /// Start the service that needs the service under test. It needs no memory.
    fn start_dependant(&mut self) -> Checked {
        let mut need = SERVICE;
        if self.shape.has(Setting::ThroughJob) {
            let mut spec = Spec::new(Run::Exec(vec![MIGRATION.to_owned()]));
            spec.needs = vec![local_name(SERVICE).to_owned()];
            spec.job = Some(JobSpec::default().into());
            self.request(MIGRATION, &ServiceVerb::Apply { replicas: None, spec: spec.into() })?;
            need = MIGRATION;
        }
        let mut spec = Spec::new(Run::Exec(vec![DEPENDANT.to_owned()]));
        spec.needs = vec![local_name(need).to_owned()];
        spec.env_from_secret.insert("KEY".to_owned(), SECRET.to_owned());
        spec.update.healthy_for_ms = 0;
        let replicas = Some(1 + u32::from(self.shape.has(Setting::PausedDependant)));
        self.request(DEPENDANT, &ServiceVerb::Apply { replicas, spec: spec.into() })?;
        self.react()
    }

    /// Submit a rival with one large replica or task for each machine.
    fn submit(&mut self, rival: Rival) -> Checked {
        let count = self.shape.nodes.into();
        let mut spec = Spec::new(Run::Exec(vec![rival.name().to_owned()]));
        spec.place.memory_bytes = LARGE_GIB << 30;
        spec.update.healthy_for_ms = 0;
        spec.job = (rival == Rival::Job).then(|| JobSpec { count, ..JobSpec::default() }.into());
        let replicas = (rival == Rival::Service).then_some(count);
        self.requests.rivals.insert(rival, true);
        self.request(rival.name(), &ServiceVerb::Apply { replicas, spec: spec.into() })
    }

    fn remove_rivals(&mut self) -> Checked {
        for (rival, verb) in
            [(Rival::Service, ServiceVerb::Remove), (Rival::Job, ServiceVerb::Job(JobVerb::Remove))]
        {
            if self.requests.is_wanted(rival) {
                self.requests.rivals.insert(rival, false);
                self.request(rival.name(), &verb)?;
            }
        }
        Ok(())
    }

    /// Send a request to the leader. Only a rollback may be refused; any other refusal is a breach.
    fn request(&mut self, name: &str, verb: &ServiceVerb) -> Checked {
        self.requests.is_paused_midway = false;
        for _ in 0..3 {
            match self.leader.decide_request(self.now, name, verb.clone()) {
                Ok(None) => return Ok(()),
                Ok(Some(decision)) => return self.as_request(|world| world.commit(&decision)),
                Err(Undecided::Refused(refusal)) => {
                    self.log(|_| format!("    refused: {refusal:?}"));
                    let may_refuse = matches!(verb, ServiceVerb::RollBack { .. });
                    return require(may_refuse, "the leader refuses a valid request");
                }
                Err(Undecided::Busy) => self.now += RETRY_MS,
            }
            self.react()?;
        }
        Err(Breach("the leader stays busy".to_owned()))
    }

    /// Return the node whose volume could be copied now.
    fn copy_source(&self) -> Option<NodeId> {
        let volumes = self.leader.state.volumes().of_slot(SERVICE, SLOT)?;
        let is_busy = volumes.hold.is_some_and(|hold| hold.is_fresh(UnixMs(EPOCH_MS + self.now)));
        let source = self.machines.iter().find(|machine| machine.node == volumes.node)?;
        (!is_busy && source.is_working()).then_some(source.node)
    }

    fn begin_copy(&mut self, target: Option<NodeId>) -> Checked {
        let Some(source) = self.copy_source() else { return Ok(()) };
        let token = self.leader.state.applied_index();
        let due = self.now + VolumeCopy::DURATION_MS;
        let copy = VolumeCopy { token, source, target: target.unwrap_or(source), due };
        self.copy = Some(copy);
        self.requests.is_copying = true;
        for process in self.machines.iter_mut().flat_map(|machine| &mut machine.processes) {
            if process.slot == SLOT && !std::mem::replace(&mut process.may_stop, true) {
                self.observations.open_gap(SLOT, source, Gap::Copy);
            }
        }
        self.append(copy.command(VolumeChange::Hold))
    }
}

fn is_healthy(process: &Process) -> bool {
    process.serves() && process.phase == Phase::Healthy
}

fn enrol(journal: &mut Journal, key: u8) -> Option<Machine> {
    let (jti, token) = journal.token(1);
    journal.apply(0, token);
    let node_id = journal.enrol(0, &jti, key.into())?;
    let address = format!("192.0.2.{key}");
    let inventory = Some(Inventory {
        memory_bytes: MACHINE_GIB << 30,
        ports: PortRange { first: 20_000, last: 20_009 },
        feature_level: Some(feature_level::MAX),
        address: address.clone(),
        containers: ContainerSupport::Images,
        network: Some(Box::new(NodeNetwork {
            support: NetworkSupport::Ready,
            range: Ipv4Text(PRIVATE_RANGE),
            port: 3672,
            key: format!("{key:042}A="),
        })),
        ..Inventory::default()
    });
    journal.apply(0, Command::NoteInventory { node_id, inventory });
    journal.apply(0, set_label(node_id, "web"));
    Some(Machine::new(node_id, address))
}

fn set_label(node_id: NodeId, value: &str) -> Command {
    let set = [(LABEL.to_owned(), value.to_owned())].into();
    Command::SetLabels { node_id, set, unset: Vec::new() }
}

/// Return the quota of memory with which a shape starts, in bytes.
fn full_quota(shape: Shape) -> Option<u64> {
    let gib = u64::from(shape.replicas) * shape.first_release().memory_gib;
    shape.has(Setting::Quota).then_some(gib << 30)
}

fn put_project(memory_bytes: Option<u64>) -> Command {
    let quota = Quota { memory_bytes, ..Quota::default() };
    let project = Box::new(ProjectRecord { quota, ..ProjectRecord::new(PROJECT) });
    Command::PutProject { project, if_revision: None }
}

fn put_secret(number: u64) -> Command {
    let id = format!("{number:032x}");
    let key_id = "0".repeat(32);
    let value = SealedSecret { id, key_id, is_text: true, for_job: false, sealed: Value(vec![0]) };
    Command::PutSecret { name: sibling(SERVICE, SECRET), value }
}
