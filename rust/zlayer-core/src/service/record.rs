//! A service with its versions, slots and replicas.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::job::{JobRecord, JobVerb, Lane};
use crate::labels::{NAME_RULE, is_name};
use crate::placement::{Allocation, ServiceId};
use crate::record::NodeId;
use crate::rollout::{Phase, Rollout};
use crate::time::UnixMs;

use super::error::{ServiceError, invalid};
use super::spec::{Kind, Run, Spec};
use super::step::{NewReplica, ServiceStep};
use super::verb::ServiceVerb;

/// Versions that are kept beside those that run. Chosen.
pub const VERSIONS_KEPT: usize = 10;

/// Most replicas of one service. Chosen: what placement is measured with.
pub const REPLICAS_MAX: u32 = 100_000;

/// Former replicas that are remembered. Chosen: the output of as many is read at once.
pub const FORMER_KEPT: usize = 100;

/// Replicas of one slot: the old one and the new one.
const REPLICAS_PER_SLOT: usize = 2;

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceRecord {
    /// Number of the service, never given again.
    pub id: ServiceId,
    /// Name, of which there is one at a time.
    pub name: String,
    /// Index of the log entry that changed it last.
    #[serde(default)]
    pub revision: u64,
    /// Whether it is to run.
    #[serde(default)]
    pub intent: Intent,
    /// Replicas that are wanted while it runs. A change is no new version.
    pub wanted: u32,
    /// Versions by number, oldest first.
    pub versions: BTreeMap<u64, VersionRecord>,
    /// The way to the newest version.
    pub rollout: Rollout,
    /// Slots that have replicas.
    pub slots: BTreeMap<u32, SlotRecord>,
    /// Highest fence of any replica so far; of a singleton, since the last restore.
    pub highest_fence: u64,
    /// Replicas that ended: the last one of each slot, the newest at the end. Their nodes keep their output for a while.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerReplica>,
    /// Runs and schedule, if it is a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobRecord>,
}

/// Whether a service is to run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Intent {
    /// It runs.
    #[default]
    Run,
    /// It has no replicas until somebody starts it.
    Stop,
    /// It is forgotten once its last replica has ended.
    Remove,
}

/// One version of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionRecord {
    /// What was declared.
    pub spec: Spec,
    /// Time at which the version was declared.
    pub at_ms: UnixMs,
    /// Name of the operator who declared it, for people.
    pub by: String,
    /// For each secret that it names, the id of the value that its replicas get. Empty while it can't have replicas.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
}

/// A slot: what its replicas have in common from one to the next.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlotRecord {
    /// In order of their fences.
    pub replicas: Vec<ReplicaRecord>,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaRecord {
    /// Number that grows with each start in the log, over all services.
    pub fence: u64,
    /// Version that it runs.
    pub version: u64,
    /// What it was given.
    pub grant: Allocation,
    /// It is to be stopped. What it was given is free only after its end.
    pub stopping: bool,
    /// It is replaced by one on another node, and stopped then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// Its tasks, if it is a job's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lane: Option<Lane>,
}

/// A replica that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerReplica {
    /// Slot that it filled.
    pub slot: u32,
    /// Its fence.
    pub fence: u64,
    /// Version that it ran.
    pub version: u64,
    /// Node that it ran on.
    pub node: NodeId,
}

impl VersionRecord {
    /// Make a version. The control state chooses the values of its secrets.
    pub fn new(spec: Spec, at_ms: UnixMs, by: &str) -> Self {
        Self { spec, at_ms, by: by.to_owned(), secrets: BTreeMap::new() }
    }

    /// Check the declaration, and say in it which service the programs of nodes have to have asked for.
    fn of(mut self, service: &str) -> Result<Self, ServiceError> {
        self.spec.complete_job();
        self.spec.check()?;
        self.spec.place.attached = match self.spec.run {
            Run::Attached => service.to_owned(),
            Run::Exec(_) | Run::Python(_) => String::new(),
        };
        Ok(self)
    }
}

impl ServiceRecord {
    /// A service with its first version.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] that names the field.
    pub fn new(
        id: ServiceId,
        name: &str,
        wanted: u32,
        version: VersionRecord,
    ) -> Result<Self, ServiceError> {
        if !is_name(name) {
            return invalid("name", NAME_RULE);
        }
        let version = version.of(name)?;
        let (at_ms, by) = (version.at_ms, version.by.clone());
        let mut service = Self {
            id,
            name: name.to_owned(),
            revision: 0,
            intent: Intent::Run,
            wanted: 0,
            versions: BTreeMap::from([(1, version)]),
            rollout: Rollout::new(None, 1),
            slots: BTreeMap::new(),
            highest_fence: 0,
            former: Vec::new(),
            job: None,
        };
        service.scale(wanted)?;
        service.skip_rollout_of_job();
        service.follow_declaration(None, at_ms, &by)?;
        Ok(service)
    }

    /// The newest version.
    pub fn newest(&self) -> u64 {
        self.versions.keys().next_back().copied().unwrap_or(0)
    }

    /// Carry out what a person asks, for a service that exists; what follows for its replicas is a [`ServiceStep`].
    ///
    /// # Errors
    /// [`ServiceError`]; the service may be changed in part, so work on a copy.
    pub fn carry_out(
        &mut self,
        verb: &ServiceVerb,
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        let removes = matches!(verb, ServiceVerb::Remove | ServiceVerb::Job(JobVerb::Remove));
        if self.intent == Intent::Remove && !removes {
            let why = format!("{} is being removed: wait until it is gone", self.name);
            return invalid("name", why);
        }
        match verb {
            ServiceVerb::Apply { replicas, spec } => {
                let version = VersionRecord::new(Spec::clone(spec), at_ms, by);
                self.intent = Intent::Run;
                let (before, former) = (self.rollout.target(), self.job_spec().cloned());
                if self.update(version)? != before {
                    self.follow_declaration(former.as_ref(), at_ms, by)?;
                }
                return self.scale(replicas.unwrap_or(self.wanted));
            }
            ServiceVerb::Scale { replicas } => return self.scale(*replicas),
            ServiceVerb::ScaleBy { by } => {
                let Some(wanted) = self.wanted.checked_add_signed(*by) else {
                    return invalid("by", format!("{} replicas are wanted", self.wanted));
                };
                return self.scale(wanted);
            }
            ServiceVerb::Restart => {
                let spec = self.spec(self.rollout.target())?.clone();
                self.roll_out(VersionRecord::new(spec, at_ms, by));
            }
            ServiceVerb::Stop => self.intent = Intent::Stop,
            ServiceVerb::Start => self.intent = Intent::Run,
            ServiceVerb::Pause => self.rollout.pause(),
            ServiceVerb::Resume => self.rollout.resume(),
            ServiceVerb::RollBack { to: Some(to) } => return self.return_to(*to),
            ServiceVerb::RollBack { to: None } => {
                if !self.rollout.roll_back() {
                    return invalid("to", "there is no version before the first");
                }
            }
            // Which replicas move is for the step to say.
            ServiceVerb::Rebalance { .. } => {}
            ServiceVerb::Remove => self.intent = Intent::Remove,
            ServiceVerb::Job(verb) => return self.carry_out_on_job(*verb, at_ms, by),
        }
        Ok(())
    }

    /// Take a step; return the fences of the replicas that it starts.
    ///
    /// # Arguments
    /// * `highest_fence` - the highest fence of all services so far; it is counted on.
    ///
    /// # Errors
    /// [`ServiceError`]; the service may be changed in part, so work on a copy.
    pub fn take_step(
        &mut self,
        step: &ServiceStep,
        highest_fence: &mut u64,
    ) -> Result<Vec<u64>, ServiceError> {
        if let Some(rollout) = &step.rollout {
            self.rollout = rollout.to_record();
        }
        if let Some(job) = &step.job {
            for (slot, outcome) in &job.outcomes {
                self.record_outcome(*slot, outcome, job.at_ms);
            }
        }
        let named =
            self.replicas_among([&step.forget, &step.stop, &step.leave].into_iter().flatten());
        let slots: BTreeMap<u64, u32> = named.map(|(slot, one)| (one.fence, slot)).collect();
        let slot_of = |fence| slots.get(&fence).copied().ok_or(ServiceError::NoReplica { fence });
        for &fence in &step.forget {
            self.remove(slot_of(fence)?, fence)?;
        }
        if !step.forget.is_empty() {
            self.forget_versions();
        }
        if let Some(job) = &step.job {
            self.conclude_runs(job.at_ms);
            job.firing.into_iter().for_each(|firing| self.fire(firing, job.at_ms));
        }
        for &fence in &step.stop {
            self.replica_mut(slot_of(fence)?, fence)?.stopping = true;
        }
        for &fence in &step.leave {
            self.replica_mut(slot_of(fence)?, fence)?.leaving = true;
        }
        let mut started = Vec::with_capacity(step.start.len());
        for NewReplica { slot, version, grant } in &step.start {
            *highest_fence += 1;
            self.start(*slot, *version, *highest_fence, grant.clone())?;
            started.push(*highest_fence);
        }
        if let Some(job) = &step.job {
            self.hand_out(job)?;
        }
        Ok(started)
    }

    /// Roll a new version out; return its number. The same declaration as the one that is rolled out changes nothing.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] that names the field.
    pub fn update(&mut self, version: VersionRecord) -> Result<u64, ServiceError> {
        let version = version.of(&self.name)?;
        let target = self.rollout.target();
        if let Some(current) = self.versions.get(&target) {
            if current.spec == version.spec {
                return Ok(target);
            }
            if current.spec.kind != version.spec.kind {
                return invalid("kind", "can't change: remove the service first");
            }
        }
        Ok(self.roll_out(version))
    }

    fn roll_out(&mut self, version: VersionRecord) -> u64 {
        let number = self.newest() + 1;
        self.versions.insert(number, version);
        self.rollout = Rollout::new(self.proven(), number);
        self.skip_rollout_of_job();
        self.forget_versions();
        number
    }

    /// A job's version is not rolled out: each run keeps the one that it was made with.
    fn skip_rollout_of_job(&mut self) {
        if self.job_spec().is_some() {
            (self.rollout.from, self.rollout.phase) = (None, Phase::Done);
        }
    }

    /// Roll a former version out again, as a new rollout.
    ///
    /// # Errors
    /// [`ServiceError::NoVersion`]: it is not known any more.
    pub fn return_to(&mut self, version: u64) -> Result<(), ServiceError> {
        if !self.versions.contains_key(&version) {
            let known: Vec<String> = self.versions.keys().map(u64::to_string).collect();
            return Err(ServiceError::NoVersion { version, known: known.join(", ") });
        }
        let from = self.proven().filter(|from| *from != version);
        self.rollout = Rollout::new(from, version);
        Ok(())
    }

    /// The version that ran everywhere last; none while the first one is on its way.
    fn proven(&self) -> Option<u64> {
        match self.rollout.phase {
            Phase::Done => Some(self.rollout.to),
            _ => self.rollout.from,
        }
    }

    /// Change the number of replicas that are wanted.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`]: above the limit, or no number of this service's is free to choose.
    pub fn scale(&mut self, wanted: u32) -> Result<(), ServiceError> {
        if wanted > REPLICAS_MAX {
            return invalid("replicas", format!("at most {REPLICAS_MAX}, got {wanted}"));
        }
        let spec = self.versions.values().next_back().map(|version| &version.spec);
        if spec.is_some_and(|spec| spec.singleton) && wanted > 1 {
            return invalid("replicas", format!("a singleton has at most 1, got {wanted}"));
        }
        if spec.is_some_and(|spec| spec.kind == Kind::PerNode) && wanted != 0 {
            return invalid("replicas", "can't be set for a per_node service");
        }
        if spec.is_some_and(Spec::is_job) && wanted != 0 {
            return invalid("replicas", "can't be set for a job: use count and parallel");
        }
        self.wanted = wanted;
        Ok(())
    }

    /// Record a replica that is started.
    ///
    /// # Errors
    /// [`ServiceError`]: the slot, the version or the fence can't be.
    pub fn start(
        &mut self,
        slot: u32,
        version: u64,
        fence: u64,
        grant: Allocation,
    ) -> Result<(), ServiceError> {
        let spec = self.spec(version)?;
        // Slots of a service of one replica on each node are numbered as they come.
        if spec.kind == Kind::Service && slot >= self.wanted {
            return Err(ServiceError::NoSlot { slot, wanted: self.wanted });
        }
        if fence <= self.highest_fence {
            return Err(ServiceError::OldFence { fence, highest: self.highest_fence });
        }
        if !self.has_room(slot, spec, &BTreeSet::new()) {
            return Err(ServiceError::SlotFull { slot });
        }
        self.highest_fence = fence;
        let replica =
            ReplicaRecord { fence, version, grant, stopping: false, leaving: false, lane: None };
        let replicas = &mut self.slots.entry(slot).or_default().replicas;
        // A vector would make room for four, and most slots have one.
        replicas.reserve_exact(1);
        replicas.push(replica);
        Ok(())
    }

    /// Whether a slot may get one more replica once those with the fences `gone` are forgotten.
    pub fn has_room(&self, slot: u32, spec: &Spec, gone: &BTreeSet<u64>) -> bool {
        let most = if spec.singleton { 1 } else { REPLICAS_PER_SLOT };
        let replicas = self.slots.get(&slot).map_or(&[][..], |slot| &slot.replicas);
        replicas.iter().filter(|replica| !gone.contains(&replica.fence)).count() < most
    }

    /// Return the declaration of a version.
    ///
    /// # Errors
    /// [`ServiceError::NoVersion`].
    pub fn spec(&self, version: u64) -> Result<&Spec, ServiceError> {
        self.versions.get(&version).map(|known| &known.spec).ok_or_else(|| {
            let known: Vec<String> = self.versions.keys().map(u64::to_string).collect();
            ServiceError::NoVersion { version, known: known.join(", ") }
        })
    }

    /// Record that a replica is to be stopped.
    ///
    /// # Errors
    /// [`ServiceError::NoReplica`].
    pub fn stop(&mut self, fence: u64) -> Result<(), ServiceError> {
        self.replica_mut(self.slot_of(fence)?, fence)?.stopping = true;
        Ok(())
    }

    /// Record that a replica is to be replaced by one on another node.
    ///
    /// # Errors
    /// [`ServiceError::NoReplica`].
    pub fn leave(&mut self, fence: u64) -> Result<(), ServiceError> {
        self.replica_mut(self.slot_of(fence)?, fence)?.leaving = true;
        Ok(())
    }

    /// Go on from a backup. Replicas get new fences, counted on from `highest_fence`, so their nodes start them once more.
    /// Those of a singleton, and those on nodes that are not members, are forgotten. So are those of a gang: it starts whole.
    pub fn restore(&mut self, highest_fence: &mut u64, is_member: impl Fn(NodeId) -> bool) {
        let is_singleton = self.current_specs().any(|spec| spec.singleton);
        let gone = self.replicas().filter(|(_, one)| {
            let is_of_gang = one.lane.as_ref().is_some_and(|lane| lane.gang.is_some());
            is_singleton || is_of_gang || !is_member(one.grant.node)
        });
        for fence in gone.map(|(_, replica)| replica.fence).collect::<Vec<_>>() {
            // It was just listed, so it is there.
            let _ = self.ended(fence);
        }
        for replica in self.slots.values_mut().flat_map(|slot| &mut slot.replicas) {
            *highest_fence += 1;
            replica.fence = *highest_fence;
        }
        self.highest_fence = if is_singleton { 0 } else { *highest_fence };
    }

    /// Return the declarations that replicas may run: the target's, and both of an unfinished rollout.
    pub fn current_specs(&self) -> impl Iterator<Item = &Spec> {
        let rollout = &self.rollout;
        let versions = match rollout.phase {
            Phase::Done | Phase::RolledBack => [Some(rollout.target()), None],
            _ => [Some(rollout.to), rollout.from],
        };
        versions.into_iter().flatten().filter_map(|version| self.spec(version).ok())
    }

    fn slot_of(&self, fence: u64) -> Result<u32, ServiceError> {
        self.replica(fence).map(|(slot, _)| slot).ok_or(ServiceError::NoReplica { fence })
    }

    fn replica_mut(&mut self, slot: u32, fence: u64) -> Result<&mut ReplicaRecord, ServiceError> {
        let mut replicas =
            self.slots.get_mut(&slot).into_iter().flat_map(|slot| &mut slot.replicas);
        let replica = replicas.find(|replica| replica.fence == fence);
        replica.ok_or(ServiceError::NoReplica { fence })
    }

    /// Forget a replica of which no process is left; return it, for what it was given.
    ///
    /// # Errors
    /// [`ServiceError::NoReplica`].
    pub fn ended(&mut self, fence: u64) -> Result<ReplicaRecord, ServiceError> {
        let replica = self.remove(self.slot_of(fence)?, fence)?;
        self.forget_versions();
        Ok(replica)
    }

    fn remove(&mut self, slot: u32, fence: u64) -> Result<ReplicaRecord, ServiceError> {
        let unknown = || ServiceError::NoReplica { fence };
        let replicas = &mut self.slots.get_mut(&slot).ok_or_else(unknown)?.replicas;
        let at = replicas.iter().position(|replica| replica.fence == fence).ok_or_else(unknown)?;
        let replica = replicas.remove(at);
        if replicas.is_empty() {
            self.slots.remove(&slot);
        }
        self.remember(slot, &replica);
        if let (Some(job), Some(lane)) = (&mut self.job, &replica.lane) {
            job.take_back(lane);
        }
        Ok(replica)
    }

    fn remember(&mut self, slot: u32, replica: &ReplicaRecord) {
        let ReplicaRecord { fence, version, ref grant, .. } = *replica;
        self.former.retain(|former| former.slot != slot);
        self.former.push(FormerReplica { slot, fence, version, node: grant.node });
        let surplus = self.former.len().saturating_sub(FORMER_KEPT);
        self.former.drain(..surplus);
    }

    /// All replicas, by slot.
    pub fn replicas(&self) -> impl Iterator<Item = (u32, &ReplicaRecord)> {
        let slots = self.slots.iter();
        slots.flat_map(|(slot, record)| record.replicas.iter().map(|replica| (*slot, replica)))
    }

    /// The version that a replica's worker prepares while the replica still runs; none if there is nothing to prepare.
    pub fn successor_of(&self, replica: &ReplicaRecord) -> Option<u64> {
        let target = self.rollout.target();
        let is_replaced = replica.version != target && !replica.stopping;
        if !is_replaced || self.intent != Intent::Run || !self.rollout.is_active() {
            return None;
        }
        let (next, own) = (self.versions.get(&target)?, self.versions.get(&replica.version)?);
        next.spec.needs_preparation_after(&own.spec).then_some(target)
    }

    /// The node of a slot's newest replica, or of its last one as far as that is remembered.
    pub fn last_node(&self, slot: u32) -> Option<NodeId> {
        match self.slots.get(&slot) {
            Some(record) => record.replicas.last().map(|replica| replica.grant.node),
            None => self.former.iter().find(|former| former.slot == slot).map(|former| former.node),
        }
    }

    /// Find the replicas with these fences, by slot, in at most one pass over all.
    pub fn replicas_among<'a>(
        &self,
        fences: impl IntoIterator<Item = &'a u64>,
    ) -> impl Iterator<Item = (u32, &ReplicaRecord)> {
        let fences: BTreeSet<u64> = fences.into_iter().copied().collect();
        let count = fences.len();
        self.replicas().filter(move |(_, replica)| fences.contains(&replica.fence)).take(count)
    }

    /// Find a replica by its fence, in a pass over all. For several, use [`ServiceRecord::replicas_among`].
    pub fn replica(&self, fence: u64) -> Option<(u32, &ReplicaRecord)> {
        self.replicas().find(|(_, replica)| replica.fence == fence)
    }

    /// Replicas beyond the wanted slots, which are to be stopped.
    pub fn surplus(&self) -> impl Iterator<Item = &ReplicaRecord> {
        let is_counted = self.spec(self.newest()).is_ok_and(|spec| spec.kind == Kind::Service);
        let first = match self.intent {
            Intent::Run if is_counted => self.wanted,
            Intent::Run => u32::MAX,
            Intent::Stop | Intent::Remove => 0,
        };
        let beyond = self.slots.range(first..).flat_map(|(_, slot)| &slot.replicas);
        beyond.filter(|replica| !replica.stopping)
    }

    /// Drop the oldest versions that neither run nor are part of the rollout.
    fn forget_versions(&mut self) {
        let in_use = |version: u64| {
            Some(version) == self.rollout.from
                || version == self.rollout.to
                || self.job.iter().flat_map(|job| job.runs.values()).any(|r| r.version == version)
                || self.slots.values().flat_map(|slot| &slot.replicas).any(|r| r.version == version)
        };
        let spare: Vec<u64> =
            self.versions.keys().copied().filter(|version| !in_use(*version)).collect();
        let surplus = spare.len().saturating_sub(VERSIONS_KEPT);
        for version in &spare[..surplus] {
            self.versions.remove(version);
        }
    }

    /// Check what always holds; return the first thing that does not.
    ///
    /// # Errors
    /// The promise that is broken.
    pub fn check_invariants(&self) -> Result<(), String> {
        let mut fences: Vec<u64> = Vec::new();
        for (slot, record) in &self.slots {
            if record.replicas.is_empty() || record.replicas.len() > REPLICAS_PER_SLOT {
                return Err(format!("slot {slot} has {} replicas", record.replicas.len()));
            }
            if !record.replicas.is_sorted_by_key(|replica| replica.fence) {
                return Err(format!("slot {slot}: fences out of order"));
            }
            for replica in &record.replicas {
                if !self.versions.contains_key(&replica.version) {
                    return Err(format!("version {} of a replica is unknown", replica.version));
                }
                fences.push(replica.fence);
            }
        }
        fences.sort_unstable();
        if !fences.is_sorted_by(|a, b| a < b) || fences.last() > Some(&self.highest_fence) {
            return Err(format!("fences {fences:?}, highest {}", self.highest_fence));
        }
        for version in self.rollout.from.iter().chain([&self.rollout.to]) {
            if !self.versions.contains_key(version) {
                return Err(format!("version {version} of the rollout is unknown"));
            }
        }
        self.check_runs()
    }
}
