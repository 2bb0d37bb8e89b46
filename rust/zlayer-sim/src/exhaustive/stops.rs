//! The promises about stops, checked after each entry against what really runs.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::rollout::{Phase, Preparation};
use zlayer_core::service::ServiceRecord;
use zlayer_scheduler::scheduling::Successor;

use super::breach::{Breach, Checked, require};
use super::machine::{Admission, Life, Link, Machine, Process};
use super::shape::{Quality, Setting, Shape};

/// Why a slot that served does not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Gap {
    Version,
    Move,
    Copy,
}

/// What the promises need to know of the past.
#[derive(Debug, Clone, Default, Hash)]
pub(super) struct Past {
    /// The slots that the cluster has taken down since the last fault, until they serve again.
    pub(super) gaps: BTreeMap<u32, Gap>,
    /// The versions that have been healthy.
    pub(super) have_run: BTreeSet<u64>,
    /// A version that was accepted while the service had no replicas to try it on.
    pub(super) untried: Option<u64>,
    /// Number of replicas when the present change began.
    pub(super) replicas_before: u32,
    /// There have been more than `update.parallel` during the present rollback.
    pub(super) had_more: bool,
    /// A replica has failed on some machine, which is then no equally good place for a successor.
    pub(super) has_failed: bool,
}

/// What is declared, and what really runs.
#[derive(Clone, Copy)]
pub(super) struct Facts<'a> {
    pub(super) shape: Shape,
    pub(super) service: &'a ServiceRecord,
    pub(super) machines: &'a [Machine],
}

impl<'a> Facts<'a> {
    pub(super) fn serving(self) -> impl Iterator<Item = &'a Process> {
        self.machines.iter().flat_map(Machine::serving)
    }

    pub(super) fn slot_serves(self, slot: u32) -> bool {
        self.serving().any(|process| process.slot == slot)
    }

    /// Return the number of replicas that the operator asks for.
    pub(super) fn replicas(self) -> u32 {
        if !self.shape.has(Setting::PerNode) {
            return self.service.wanted;
        }
        self.machines.iter().filter(|machine| machine.admission <= Admission::Cordoned).count()
            as u32
    }

    pub(super) fn is_surplus(self, slot: u32) -> bool {
        !self.shape.has(Setting::PerNode) && slot >= self.service.wanted
    }

    pub(super) fn is_settled(self) -> bool {
        matches!(self.service.rollout.phase, Phase::Done | Phase::RolledBack)
    }

    /// Whether a replica of this machine could start on another one now.
    pub(super) fn has_other_place(self, home: &Machine) -> bool {
        let is_taken = |node| self.service.replicas().any(|(_, other)| other.grant.node == node);
        !self.shape.is_bound()
            && self.machines.iter().any(|other| {
                other.node != home.node
                    && other.admission == Admission::Open
                    && other.is_connected()
                    && !(self.shape.is_tight() && is_taken(other.node))
            })
    }

    /// Check the stop of a healthy replica on a node that is not lost; return the gap that it leaves in its slot.
    pub(super) fn check_stop(
        self,
        past: &Past,
        machine: &Machine,
        process: &Process,
    ) -> Checked<Option<Gap>> {
        self.judge_stop(past, machine, process).map_err(|breach| {
            let occasion = match () {
                () if self.is_surplus(process.slot) => "scaling down",
                () if machine.admission > Admission::Cordoned => "a drain",
                () if self.service.rollout.goes_back => "a rollback",
                () if process.version != self.service.rollout.target() => "an update",
                () => "the cluster",
            };
            let unknown = if machine.link == Link::Up { "" } else { " (it has not reported)" };
            Breach(format!("{occasion} {breach}{unknown}"))
        })
    }

    fn judge_stop(self, past: &Past, machine: &Machine, process: &Process) -> Checked<Option<Gap>> {
        let Self { shape, service, .. } = self;
        let is_drained = machine.admission > Admission::Cordoned && !shape.has(Setting::Volume);
        let is_plain_drain = is_drained && machine.admission == Admission::Drained;
        if process.may_stop
            || is_drained && shape.has(Setting::PerNode)
            || is_plain_drain && shape.has(Setting::Pinned)
            || self.slot_serves(process.slot)
        {
            return Ok(None);
        }
        if self.is_surplus(process.slot) {
            let remains = self.serving().any(|other| !self.is_surplus(other.slot));
            return require(remains, "stops a replica before a remaining slot serves")
                .map(|()| None);
        }
        let has_other_place = self.has_other_place(machine);
        let is_outdated = process.version != service.rollout.target();
        let moves_stop_first = shape.has(Setting::StopFirst) || shape.has(Setting::Singleton);
        let is_last = self.serving().next().is_none();
        let gaps = past
            .gaps
            .iter()
            .filter(|(slot, gap)| **slot != process.slot && **gap != Gap::Copy)
            .count() as u32;
        require(gaps < shape.parallel(), "takes down more slots than update.parallel")?;
        let is_rebalanced = service.replica(process.fence).is_some_and(|(_, own)| own.leaving);
        if moves_stop_first
            && (is_plain_drain
                || is_rebalanced && !is_last
                || has_other_place && (is_drained || !is_outdated))
        {
            let is_asked = self.replicas().min(past.replicas_before) <= shape.parallel();
            require(!is_last || is_asked, "stops the last serving replica")?;
            require(is_drained || is_rebalanced, "stops a replica that nothing replaces")?;
            return Ok(Some(Gap::Move));
        }
        // Another slot may have the better claim to a free node.
        let lacks_room =
            shape.is_tight() && (!has_other_place || past.has_failed || self.replicas() > 1);
        let must_stop_first = shape.stops_first() || lacks_room;
        require(
            must_stop_first && (is_outdated || !self.is_settled() && is_drained && !is_last),
            "stops a replica before its successor serves",
        )?;
        let target = service.spec(service.rollout.target()).ok();
        let fits = target.is_some_and(|spec| Quality::of(spec) != Quality::Unfitting);
        require(fits, "stops a replica for a version that fits nowhere")?;
        if is_last {
            require(past.replicas_before <= shape.parallel(), "stops the last serving replica")?;
            let own = service.spec(process.version).ok();
            let ready = Successor { version: service.rollout.target(), state: Preparation::Ready };
            let is_prepared = own.map(|spec| &spec.artifact) == target.map(|spec| &spec.artifact)
                || process.successor == Some(ready);
            // Only the worker that runs a replica can prepare its successor.
            let moves = has_other_place && machine.admission != Admission::Open;
            require(
                is_prepared || moves,
                "stops the last replica before its successor is prepared",
            )?;
        }
        Ok(Some(Gap::Version))
    }

    /// Whether a healthy replica that was given up on a lost node may stop when that node returns.
    pub(super) fn is_replaced(self, past: &Past, machine: &Machine, process: &Process) -> bool {
        let mut replicas = self.service.replicas();
        let is_given = replicas.any(|(slot, other)| {
            slot == process.slot && other.fence > process.fence && other.grant.node != machine.node
        });
        // A slot has room for two replicas. If both are lost, the newer makes way for the replacement.
        let keeps_older = self.service.replicas().any(|(slot, other)| {
            slot == process.slot && other.fence < process.fence && !other.stopping
        });
        is_given && (self.shape.stops_first() || keeps_older)
            || self.judge_stop(past, machine, process).is_ok()
    }

    /// Check what a worker is about to stop.
    pub(super) fn check_return(machine: &Machine) -> Checked {
        let is_kept = |process: &Process| {
            process.life != Life::Healthy || process.is_wanted || process.may_stop
        };
        require(
            machine.processes.iter().all(is_kept),
            "a returning node stops a replica that has not been replaced",
        )
    }

    pub(super) fn check_exclusive(self) -> Checked {
        if !self.shape.has(Setting::Singleton) && !self.shape.has(Setting::Volume) {
            return Ok(());
        }
        let processes = self.machines.iter().flat_map(|machine| &machine.processes);
        let alive = processes.filter(|process| process.is_alive());
        let is_alone = |process: &Process| {
            alive.clone().filter(|other| other.slot == process.slot).count() == 1
        };
        require(alive.clone().all(is_alone), "a singleton or a volume's replica runs twice")
    }

    pub(super) fn check_success(self, past: &Past) -> Checked {
        let rollout = &self.service.rollout;
        require(
            rollout.phase != Phase::Done
                || past.have_run.contains(&rollout.to)
                || past.untried == Some(rollout.to),
            "an update succeeds although its version has never run",
        )
    }
}
