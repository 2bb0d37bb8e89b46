//! How a world begins, which steps are possible in it, and what they do.

use zlayer_core::command::Command;
use zlayer_core::feature_level;
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::record::{Inventory, NodeId, Value};
use zlayer_core::rollout::Phase;
use zlayer_core::service::{ServiceVerb, VolumeChange};
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_scheduler::scheduling::{NodeReport, Planner, ServiceRequest, Undecided};

use super::breach::{Breach, Checked, require};
use super::copy::{SLOT, VolumeCopy};
use super::fingerprint;
use super::machine::{Admission, Life, Link, Machine, RESTART_MS};
use super::shape::{MEMORY_BYTES, Quality, SECRET, SERVICE, Setting, Shape};
use super::step::{NodeStep, Step};
use super::stops::{Gap, Past};
use super::world::World;
use crate::Ms;
use crate::journal::{EPOCH_MS, Journal};

/// Time after which a request is sent again to a leader that waits for reports. They have not arrived by then.
const RETRY_MS: Ms = 600;
/// Time in which the first version has to come to rest.
const DEPLOY_MS: Ms = 600_000;

impl World {
    /// Make a cluster on which the first version serves.
    pub(super) fn new(shape: Shape) -> Checked<Self> {
        let mut journal = Journal::new();
        journal.apply(0, Command::RaiseFeatureLevel { to: feature_level::MAX });
        journal.apply(0, put_secret(1));
        let machines = (1..=shape.nodes).filter_map(|key| enrol(&mut journal, key)).collect();
        let replicas = (!shape.has(Setting::PerNode)).then_some(shape.replicas.into());
        let verb = Some(ServiceVerb::Apply { replicas, spec: shape.spec(1, Quality::Good).into() });
        let (name, step) = (SERVICE.to_owned(), Box::default());
        let outcome = journal.apply(0, Command::ChangeService { name, if_revision: 0, verb, step });
        let service = journal.state().service(SERVICE).cloned();
        let mut world = Self {
            shape,
            now: 0,
            state: journal.state().clone(),
            service: service
                .ok_or_else(|| Breach(format!("the service is refused: {outcome:?}")))?,
            planner: Planner::default(),
            machines,
            copy: None,
            past: Past::default(),
            is_at_rest: false,
            is_leader_new: false,
            was_resumed: false,
            trace: None,
        };
        world.react()?;
        while !world.is_at_rest {
            require(world.now < DEPLOY_MS, "the first version never comes to rest")?;
            world.wait()?;
        }
        world.check_rest().map(|()| world)
    }

    /// Return the steps to try. Of machines that are alike, only the first gets any.
    pub(super) fn steps(&self) -> impl Iterator<Item = Step> {
        let hash =
            |machine| fingerprint::of_machine(self.facts(), &self.planner, self.copy, machine);
        let hashes: Vec<u64> = self.machines.iter().map(hash).collect();
        Step::all().filter(|step| self.allows(*step)).filter(move |step| match *step {
            Step::On(index, _) => {
                !hashes[..usize::from(index)].contains(&hashes[usize::from(index)])
            }
            step => step != Step::Wait,
        })
    }

    /// Return the next step that brings a cluster at rest back to normal.
    pub(super) fn repair(&self) -> Option<Step> {
        [Step::Heal, Step::Reopen, Step::Resume].into_iter().find(|step| self.allows(*step))
    }

    /// Whether a step is possible, and differs from the others.
    pub(super) fn allows(&self, step: Step) -> bool {
        let count =
            |test: fn(&Machine) -> bool| self.machines.iter().filter(|own| test(own)).count();
        let scales = !self.shape.has(Setting::PerNode) && !self.shape.has(Setting::Singleton);
        match step {
            Step::Wait | Step::Apply(_) | Step::Secret | Step::NewLeader => true,
            Step::ApplySingle | Step::Rebalance => self.service.wanted > 1,
            Step::Rollback => self.service.newest() > 1,
            Step::Scale(replicas) => scales && self.service.wanted != u32::from(replicas),
            Step::Resume => {
                matches!(self.service.rollout.phase, Phase::Held(_)) && !self.was_resumed
            }
            Step::Export => self.copy_source().is_some(),
            Step::AbortCopy => self.copy.is_some(),
            Step::CutAll => count(Machine::is_connected) > 1,
            Step::Heal => count(Machine::has_fault) > 0,
            Step::Reopen => count(|machine| machine.admission != Admission::Open) > 0,
            Step::On(index, step) => self.machines.get(usize::from(index)).is_some_and(|machine| {
                let is_open = machine.admission == Admission::Open;
                match step {
                    NodeStep::Cordon => is_open,
                    NodeStep::Drain => machine.admission != Admission::Drained,
                    NodeStep::DrainKeepServing => {
                        is_open && (self.shape.stops_first() || self.shape.has(Setting::Pinned))
                    }
                    NodeStep::MoveTo => {
                        let is_other = self.copy_source().is_some_and(|node| node != machine.node);
                        is_other && is_open && machine.is_connected()
                    }
                    NodeStep::Cut => machine.is_connected(),
                    NodeStep::PowerOff => machine.is_connected() && !machine.processes.is_empty(),
                    NodeStep::Restart => machine.link == Link::Up && machine.has(Life::Healthy),
                    NodeStep::Unhealthy => {
                        machine.link == Link::Up && machine.serving().count() > 0
                    }
                    NodeStep::Back => machine.has_fault() && count(Machine::has_fault) > 1,
                }
            }),
        }
    }

    /// Take a step, and check what follows from it at once.
    pub(super) fn take(&mut self, step: Step) -> Checked {
        if step != Step::Wait {
            self.note(|_| step.to_string());
            (self.is_at_rest, self.was_resumed) = (false, step == Step::Resume);
        }
        let result = self.carry_out(step);
        self.note(Self::describe);
        result
    }

    fn carry_out(&mut self, step: Step) -> Checked {
        let (shape, now, version) = (self.shape, self.now, self.service.newest() + 1);
        let apply = |replicas, quality| ServiceVerb::Apply {
            replicas,
            spec: shape.spec(version, quality).into(),
        };
        match step {
            Step::Wait => return self.wait(),
            Step::Apply(quality) => self.ask(apply(None, quality))?,
            Step::ApplySingle => self.ask(apply(Some(1), Quality::Good))?,
            Step::Rollback => self.ask(ServiceVerb::RollBack { to: None })?,
            Step::Secret => self.apply(put_secret(version))?,
            Step::Scale(replicas) => self.ask(ServiceVerb::Scale { replicas: replicas.into() })?,
            Step::Rebalance => self.ask(ServiceVerb::Rebalance { max_moves: 3 })?,
            Step::Resume => self.ask(ServiceVerb::Resume)?,
            Step::Export => self.begin_copy(None)?,
            Step::AbortCopy => self.copy = None,
            Step::NewLeader => {
                (self.planner, self.is_leader_new) = (Planner::default(), true);
                for machine in &mut self.machines {
                    machine.reported = None;
                    if machine.is_connected() {
                        machine.connect(now);
                    }
                }
            }
            Step::CutAll => {
                let connected = self.machines.iter_mut().filter(|machine| machine.is_connected());
                connected.for_each(|machine| machine.cut(now));
                self.past.gaps.clear();
            }
            Step::Heal => self.machines.iter_mut().for_each(|machine| machine.heal(now)),
            Step::Reopen => {
                (0..self.machines.len())
                    .try_for_each(|index| self.admit(index, Admission::Open))?;
            }
            Step::On(index, step) => self.carry_out_on(index.into(), step)?,
        }
        self.react().map(|()| self.rest_if_idle())
    }

    fn carry_out_on(&mut self, index: usize, step: NodeStep) -> Checked {
        let (now, node) = (self.now, self.machines[index].node);
        let machine = &mut self.machines[index];
        match step {
            NodeStep::Cordon => self.admit(index, Admission::Cordoned)?,
            NodeStep::Drain => self.admit(index, Admission::Drained)?,
            NodeStep::DrainKeepServing => self.admit(index, Admission::KeptServing)?,
            NodeStep::MoveTo => self.begin_copy(Some(node))?,
            NodeStep::Cut => machine.cut(now),
            NodeStep::PowerOff => {
                machine.cut(now);
                machine.processes.clear();
            }
            NodeStep::Restart => {
                (machine.link, machine.link_due) = (Link::Restarting, now + RESTART_MS);
                let report =
                    NodeReport { restarting: true, ..machine.reported.clone().unwrap_or_default() };
                self.planner.take_reports(&self.state, MonoMs(now), &[(node, report)]);
            }
            NodeStep::Unhealthy => machine.change_all(Life::Healthy, Life::Unhealthy),
            NodeStep::Back => machine.heal(now),
        }
        self.past.has_failed |= !self.shape.stops_first()
            && self.shape.is_tight()
            && matches!(step, NodeStep::PowerOff | NodeStep::Unhealthy);
        if matches!(step, NodeStep::Cut | NodeStep::PowerOff | NodeStep::Drain)
            || step == NodeStep::DrainKeepServing && self.shape.has(Setting::PerNode)
        {
            // A slot that stays down may do so for this reason now.
            self.past.gaps.clear();
        }
        Ok(())
    }

    fn admit(&mut self, index: usize, admission: Admission) -> Checked {
        let node_id = self.machines[index].node;
        let before = std::mem::replace(&mut self.machines[index].admission, admission);
        if before.max(admission) > Admission::Cordoned {
            let draining = admission > Admission::Cordoned;
            self.apply(Command::SetDraining {
                node_id,
                draining,
                force: false,
                keep_serving: admission == Admission::KeptServing,
                reason: String::new(),
            })?;
        }
        if [before, admission].contains(&Admission::Cordoned) {
            self.apply(Command::SetCordoned {
                node_id,
                cordoned: admission == Admission::Cordoned,
            })?;
        }
        Ok(())
    }

    /// Send a request to the leader. One that is refused changes nothing.
    fn ask(&mut self, verb: ServiceVerb) -> Checked {
        let request = ServiceRequest {
            name: SERVICE.to_owned(),
            verb,
            actor: String::new(),
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        for _ in 0..3 {
            let now = MonoMs(self.now);
            self.planner.follow(&self.state, now);
            match self.planner.draft(&self.state, &request, now) {
                Ok(draft) => {
                    let decision = self.planner.decide(draft, now);
                    return decision.map_or(Ok(()), |decision| self.commit(&decision));
                }
                Err(Undecided::Refused(refusal)) => {
                    self.note(|_| format!("    refused: {refusal:?}"));
                    let may_refuse = matches!(request.verb, ServiceVerb::RollBack { .. });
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
        let volumes = self.state.volumes().of_slot(SERVICE, SLOT)?;
        let is_busy = volumes.hold.is_some_and(|hold| hold.is_fresh(UnixMs(EPOCH_MS + self.now)));
        let source = self.machines.iter().find(|machine| machine.node == volumes.node)?;
        (!is_busy && source.is_connected()).then_some(source.node)
    }

    fn begin_copy(&mut self, target: Option<NodeId>) -> Checked {
        let Some(source) = self.copy_source() else { return Ok(()) };
        let (token, due) = (self.state.applied_index(), self.now + VolumeCopy::LENGTH_MS);
        let copy = VolumeCopy { token, source, target: target.unwrap_or(source), due };
        self.copy = Some(copy);
        self.past.gaps.insert(SLOT, Gap::Copy);
        for process in self.machines.iter_mut().flat_map(|machine| &mut machine.processes) {
            process.may_stop |= process.slot == SLOT;
        }
        self.apply(copy.command(VolumeChange::Hold))
    }
}

fn enrol(journal: &mut Journal, key: u8) -> Option<Machine> {
    let (jti, token) = journal.token(1);
    journal.apply(0, token);
    let node_id = journal.enrol(0, &jti, key.into())?;
    let inventory = Some(Inventory {
        memory_bytes: MEMORY_BYTES,
        feature_level: Some(feature_level::MAX),
        address: format!("192.0.2.{key}"),
        ..Inventory::default()
    });
    journal.apply(0, Command::NoteInventory { node_id, inventory });
    Some(Machine::new(node_id))
}

fn put_secret(number: u64) -> Command {
    let (id, key_id) = (format!("{number:032x}"), "0".repeat(32));
    let value = SealedSecret { id, key_id, is_text: true, for_job: false, sealed: Value(vec![0]) };
    Command::PutSecret { name: SECRET.to_owned(), value }
}
