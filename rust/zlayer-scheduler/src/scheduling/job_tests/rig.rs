//! The test rig: a leader, its log and model workers, advanced in ticks of a few milliseconds.

use std::collections::BTreeMap;

use zlayer_core::command::{Command, Entry, Outcome, Refusal, Transition};
use zlayer_core::events::record::EventKind;
use zlayer_core::feature_level::MAX;
use zlayer_core::job::{JobRecord, JobSpec, JobVerb, RunRecord, TaskEnd};
use zlayer_core::record::network_report::NetworkReport;
use zlayer_core::record::{
    CertificateRecord, Device, Inventory, Labels, Liveness, NodeId, PortRange, Profile, Reason,
    TokenRole,
};
use zlayer_core::resources::{Affinity, DeviceDemand};
use zlayer_core::service::{Run, ServiceVerb, Spec};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};

use super::worker::{Program, Start, Worker};
use crate::scheduling::{Decision, NodeReport, Planner, ServiceRequest, Undecided};

/// Length of a tick, in milliseconds. A decision takes one tick to be committed.
pub(super) const TICK: u64 = 20;

pub(super) struct Rig {
    pub(super) state: State,
    pub(super) planner: Planner,
    pub(super) now: u64,
    /// Number of entries so far.
    pub(super) entries: u64,
    /// The workers that are alive.
    pub(super) workers: BTreeMap<NodeId, Worker>,
    pub(super) program: Program,
    pub(super) starts: Vec<Start>,
    pub(super) proposed: Vec<Decision>,
    /// What each worker reports about its private networks. By default it reaches everything.
    pub(super) network_reports: BTreeMap<NodeId, NetworkReport>,
    /// The actor of requests, and whether they are forced.
    pub(super) caller: (&'static str, bool),
    /// The whole state is checked after each entry. That is too slow for a long history.
    pub(super) checks_state: bool,
}

/// Declare a job whose tasks take this many cores each.
pub(super) fn job(cores: u32, job: JobSpec) -> Spec {
    let mut spec = Spec::new(Run::Exec(vec!["work".into()]));
    spec.job = Some(Box::new(job));
    spec.place.cpu_millicores = cores * 1_000;
    spec.disconnect.lost_after_ms = 200;
    spec.restart.delay_ms = 100;
    spec
}

/// Declare a job of one task with whole GPUs, as a file without `place` does.
pub(super) fn gpu_job(cores: u32, gpus: u32) -> Spec {
    let mut spec = job(cores, array(1));
    let wanted = DeviceDemand { kind: "gpu".into(), thousandths: gpus * 1_000 };
    spec.place.devices.extend((gpus > 0).then_some(wanted));
    spec.place.affinity = Affinity::Auto;
    spec
}

/// Declare a service whose replicas take this many cores each, with `update.healthy_for` set to 0.
pub(super) fn quick_service(cores: u32) -> Spec {
    let mut spec = Spec::new(Run::Exec(vec!["serve".into()]));
    spec.place.cpu_millicores = cores * 1_000;
    spec.update.healthy_for_ms = 0;
    spec
}

pub(super) fn array(count: u32) -> JobSpec {
    JobSpec { count, ..JobSpec::default() }
}

pub(super) fn gang(count: u32) -> JobSpec {
    JobSpec { gang: true, ..array(count) }
}

impl Rig {
    /// Make a cluster with a node for each number of cores, on which tasks succeed after `task_ms`.
    pub(super) fn new(cores: &[u32], task_ms: u64) -> Self {
        Self::at_level(MAX, cores, task_ms)
    }

    /// Like [`Rig::new`], with this active feature level. No leader schedules below level 9, so
    /// such a level only serves to write the log of an earlier release.
    pub(super) fn at_level(level: u32, cores: &[u32], task_ms: u64) -> Self {
        let mut rig = Self {
            state: State::new("zl-test".into()),
            planner: Planner::default(),
            now: 1_000,
            entries: 0,
            workers: BTreeMap::new(),
            program: Box::new(move |_| (task_ms, TaskEnd::Succeeded)),
            starts: Vec::new(),
            proposed: Vec::new(),
            network_reports: BTreeMap::new(),
            caller: ("ada", false),
            checks_state: true,
        };
        rig.commit(Command::RaiseFeatureLevel { to: level });
        rig.commit(Command::CreateToken {
            jti: "0".repeat(32),
            name: String::new(),
            expires_ms: UnixMs(3_600_000),
            role: TokenRole::Worker,
            uses_max: 10_000,
            labels: Labels::new(),
            labels_allowed: Vec::new(),
            grants: Vec::new(),
        });
        for cores in cores {
            rig.add_node(*cores, Some(5));
        }
        rig
    }

    pub(super) fn commit(&mut self, command: Command) -> Outcome {
        self.entries += 1;
        let outcome =
            self.state.apply(self.entries, &Entry { stamp_ms: UnixMs(self.now), command });
        if self.checks_state {
            self.state.check_invariants();
        }
        outcome
    }

    pub(super) fn add_node(&mut self, cores: u32, feature_level: Option<u32>) -> NodeId {
        let certificate = CertificateRecord {
            serial: format!("{:x}", self.entries),
            key_hash: format!("{:064x}", self.entries),
            not_after_ms: UnixMs(86_400_000),
        };
        let jti = "0".repeat(32);
        let name = String::new();
        let profile = Profile::default();
        let redeem = Command::Redeem { jti, name, labels: Labels::new(), profile, certificate };
        let Outcome::Redeemed { node_id, .. } = self.commit(redeem) else { panic!("not enrolled") };
        let inventory = Some(Inventory {
            cpu_millicores: cores * 1_000,
            ports: PortRange { first: 20_000, last: 20_999 },
            feature_level,
            address: format!("10.0.0.{}", node_id % 100 + 1),
            ..Inventory::default()
        });
        assert_eq!(self.commit(Command::NoteInventory { node_id, inventory }), Outcome::Done);
        self.revive(node_id);
        node_id
    }

    /// Add a node of the newest release with GPUs, which may be none.
    pub(super) fn add_gpu_node(&mut self, cores: u32, gpus: u32, model: &str) -> NodeId {
        let node_id = self.add_node(cores, Some(6));
        let gpu = |index| Device { kind: "gpu".into(), id: format!("GPU-{index}") };
        let inventory = self.state.node(node_id).unwrap().inventory.clone().map(|known| {
            Inventory { devices: (0..gpus).map(gpu).collect(), gpu_model: model.into(), ..known }
        });
        assert_eq!(self.commit(Command::NoteInventory { node_id, inventory }), Outcome::Done);
        node_id
    }

    pub(super) fn set_liveness(&mut self, node_id: NodeId, to: Liveness, reason: Reason) {
        self.set_liveness_with_incarnation(node_id, to, reason, 1);
    }

    /// Change a node's liveness, as reported by the worker process with this incarnation.
    pub(super) fn set_liveness_with_incarnation(
        &mut self,
        node_id: NodeId,
        to: Liveness,
        reason: Reason,
        incarnation: u64,
    ) {
        let epoch = self.state.node(node_id).unwrap().epoch;
        let detail = String::new();
        let item = Transition {
            node_id,
            epoch,
            to,
            reason,
            incarnation,
            ttl_ms: 0,
            detail,
            folded: 0,
            closed_by_peer: false,
        };
        self.commit(Command::Transition { items: vec![item] });
    }

    /// Start a node with a fresh worker.
    pub(super) fn revive(&mut self, node: NodeId) {
        self.workers.insert(node, Worker::default());
        self.set_liveness(node, Liveness::Ready, Reason::SessionOpened);
    }

    /// Expire a node's lease, and drop its worker.
    pub(super) fn lose(&mut self, node: NodeId) {
        self.workers.remove(&node);
        self.set_liveness(node, Liveness::Unreachable, Reason::LeaseExpired);
    }

    pub(super) fn drain(&mut self, node_id: NodeId, draining: bool, force: bool) {
        self.commit(Command::SetDraining {
            node_id,
            draining,
            force,
            keep_serving: false,
            reason: String::new(),
        });
    }

    /// Switch to a new leader, which starts from a snapshot. Pending proposals are lost, or with
    /// `commits`, committed without its knowledge.
    pub(super) fn fail_over(&mut self, commits: bool) {
        for decision in std::mem::take(&mut self.proposed).into_iter().filter(|_| commits) {
            self.commit(decision.command);
        }
        self.state = serde_json::from_str(&serde_json::to_string(&self.state).unwrap()).unwrap();
        self.planner = Planner::default();
    }

    pub(super) fn follow(&mut self) -> MonoMs {
        self.planner.set_time(MonoMs(self.now), UnixMs(self.now));
        self.planner.follow(&self.state, MonoMs(self.now));
        MonoMs(self.now)
    }

    pub(super) fn commit_proposed(&mut self) {
        for decision in std::mem::take(&mut self.proposed) {
            match self.commit(decision.command.clone()) {
                Outcome::Written { .. } => {
                    self.planner.committed(&decision, &self.state, MonoMs(self.now));
                }
                Outcome::Refused {
                    refusal: Refusal::ServiceBusy { .. } | Refusal::RevisionMismatch { .. },
                } => self.planner.undone(&decision),
                other => panic!("{other:?} of {:?}", decision.command),
            }
        }
    }

    /// Decide on a request and commit it. Return the refusal as text.
    pub(super) fn request(&mut self, name: &str, verb: ServiceVerb) -> Result<(), String> {
        self.commit_proposed();
        self.propose(name, verb)?;
        self.commit_proposed();
        self.now += 1;
        Ok(())
    }

    /// Decide on a request, and leave its entry uncommitted.
    pub(super) fn propose(&mut self, name: &str, verb: ServiceVerb) -> Result<(), String> {
        let name = name.to_owned();
        let actor = self.caller.0.to_owned();
        let force = self.caller.1;
        let token = self.state.api_tokens().find(|token| token.name == actor);
        let user = token.and_then(|token| token.user.clone());
        let is_admin = actor == "admin";
        let request = ServiceRequest {
            name,
            verb,
            actor,
            user,
            is_admin,
            force,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        let now = self.follow();
        let draft =
            self.planner.draft(&self.state, &request, now).map_err(|error| match error {
                Undecided::Refused(refusal) => refusal.to_string(),
                Undecided::Busy => "busy".to_owned(),
            })?;
        self.proposed.extend(self.planner.decide(draft, now));
        Ok(())
    }

    pub(super) fn apply(&mut self, name: &str, spec: Spec) {
        self.request(name, ServiceVerb::Apply { replicas: None, spec: Box::new(spec) }).unwrap();
    }

    /// Apply a service, and give its replicas time to start.
    pub(super) fn roll_out(&mut self, name: &str, replicas: u32, spec: Spec) {
        self.request(name, ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) })
            .unwrap();
        self.pass(400);
    }

    pub(super) fn request_job(&mut self, name: &str, verb: JobVerb) -> Result<(), String> {
        self.request(name, ServiceVerb::Job(verb))
    }

    pub(super) fn tick(&mut self) {
        self.commit_proposed();
        for end in self.planner.release_ends(&self.state) {
            self.commit(end);
        }
        for incident in self.planner.take_incidents(&self.state, MonoMs(self.now)) {
            self.commit(incident);
        }
        if let Some(notes) = self.planner.take_disk_notes(&self.state, MonoMs(self.now)) {
            self.commit(notes);
        }
        self.now += TICK;
        self.tick_workers();
        let now = MonoMs(self.now);
        for draft in self.planner.take_due(&self.state, now) {
            self.proposed.extend(self.planner.decide(draft, now));
        }
    }

    /// Let all workers carry out their assignments, and report.
    pub(super) fn tick_workers(&mut self) {
        let now = self.follow();
        let reports = self.workers.iter_mut().map(|(node, worker)| {
            let report =
                worker.tick((&self.state, *node, self.now), &self.program, &mut self.starts);
            let all_loaded = NetworkReport { newest_fence: u64::MAX, ..NetworkReport::default() };
            let network =
                Some(Box::new(self.network_reports.get(node).cloned().unwrap_or(all_loaded)));
            (*node, NodeReport { network, ..report })
        });
        let reports: Vec<_> = reports.collect();
        self.planner.take_reports(&self.state, now, &reports);
    }

    /// Let one worker carry out its assignments, and return its report.
    pub(super) fn report_of(&mut self, node: NodeId) -> NodeReport {
        let worker = self.workers.get_mut(&node).unwrap();
        worker.tick((&self.state, node, self.now), &self.program, &mut self.starts)
    }

    /// Tick for this many milliseconds.
    pub(super) fn pass(&mut self, ms: u64) {
        (0..ms / TICK).for_each(|_| self.tick());
    }

    /// Tick until a job has no unfinished run and no lane, and return its newest run. Panics after
    /// `within_ms`.
    #[track_caller]
    pub(super) fn finish(&mut self, name: &str, within_ms: u64) -> RunRecord {
        let end = self.now + within_ms;
        let is_busy = |rig: &Self| {
            rig.job(name).unfinished().next().is_some()
                || !rig.state.service(name).unwrap().slots.is_empty()
        };
        while is_busy(self) {
            assert!(self.now < end, "not done: {:#?}", self.state.service(name).unwrap());
            self.tick();
        }
        self.run(name).clone()
    }

    pub(super) fn job(&self, name: &str) -> &JobRecord {
        self.state.service(name).unwrap().job.as_ref().unwrap()
    }

    /// The newest run of a job.
    pub(super) fn run(&self, name: &str) -> &RunRecord {
        self.job(name).runs.values().next_back().unwrap()
    }

    pub(super) fn starts_of(&self, name: &str) -> Vec<&Start> {
        self.starts.iter().filter(|start| start.job == name).collect()
    }

    /// The indexes of all tasks that were started, sorted.
    pub(super) fn started(&self, name: &str) -> Vec<u32> {
        let mut tasks: Vec<u32> = self.starts_of(name).iter().map(|start| start.task).collect();
        tasks.sort_unstable();
        tasks
    }

    /// Check that each start of a task had a higher fence than the one before.
    #[track_caller]
    pub(super) fn assert_fences_rise(&self) {
        let mut last = BTreeMap::new();
        for start in &self.starts {
            let before = last.insert((&start.job, start.run, start.task), start.fence);
            assert!(before < Some(start.fence), "{start:?} follows fence {before:?}");
        }
    }

    pub(super) fn events(&self, name: &str) -> Vec<EventKind> {
        let events = self.state.events_after(0, usize::MAX).events;
        events.iter().filter(|event| event.service == name).map(|event| event.kind).collect()
    }
}
