//! Serial groups: runs of different jobs that execute one at a time, like Slurm's `singleton`.
//!
//! A run's turn is its last dependency. The run is *admitted* when its needs are recorded as met,
//! so admissions survive an election. Only the first member of a group is admitted, and admitted
//! runs sort first from the moment of that decision. Two runs therefore never hold a group together,
//! even while an admission has yet to be committed.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::{JobRecord, RunRecord};
use zlayer_core::names::qualified::project_of;
use zlayer_core::service::ServiceRecord;
use zlayer_core::workload::needs::NeedsState;

use crate::sharing::Age;

/// The project, the owner and the name of a group.
type GroupKey = (String, String, String);

/// An unfinished run in a group. The fields are in sort order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    is_waiting: bool,
    age: Age,
    /// Qualified name of the run's job.
    job: String,
}

/// The members of each group. Only the first member is ever woken, so a long chain is cheap.
#[derive(Debug, Clone, Default)]
pub(super) struct SerialGroups {
    members: BTreeMap<GroupKey, BTreeSet<Member>>,
    by_job: BTreeMap<String, Vec<(GroupKey, Member)>>,
}

impl SerialGroups {
    /// Update a job's memberships from its record, which is `None` if the job was removed. Return
    /// the names of the jobs whose turn may have come.
    pub(super) fn set(&mut self, name: &str, service: Option<&ServiceRecord>) -> Vec<String> {
        let after = service.map_or_default(memberships);
        if self.by_job.get(name).map_or(&[][..], Vec::as_slice) == after {
            return Vec::new();
        }
        let before = self.by_job.remove(name).unwrap_or_default();
        for (key, member) in &before {
            if let Some(members) = self.members.get_mut(key)
                && members.remove(member)
                && members.is_empty()
            {
                self.members.remove(key);
            }
        }
        for (key, member) in &after {
            self.members.entry(key.clone()).or_default().insert(member.clone());
        }
        if !after.is_empty() {
            self.by_job.insert(name.to_owned(), after);
        }
        let firsts = before.iter().filter_map(|(key, _)| self.first(key));
        firsts.filter(|first| first.is_waiting).map(|first| first.job.clone()).collect()
    }

    /// Return the state of a run whose other needs are met. `may_admit` is false during a request,
    /// which may be a dry run, or be concurrent with another submission.
    pub(super) fn turn_of(
        &self,
        service: &ServiceRecord,
        (number, run): (u64, &RunRecord),
        may_admit: bool,
    ) -> NeedsState {
        let Some(group) = service.spec(run.version).ok().and_then(|spec| spec.serial_group())
        else {
            return NeedsState::Met;
        };
        match self.first(&key_of(service, run, group)) {
            Some(first) if may_admit && first.age == (run.created_ms, service.id, number) => {
                NeedsState::Met
            }
            None if !may_admit => NeedsState::New,
            _ => waiting_for(group),
        }
    }

    fn first(&self, key: &GroupKey) -> Option<&Member> {
        self.members.get(key)?.first()
    }
}

/// The text names no run, because every waiting member would need a log entry when that run ends.
fn waiting_for(group: &str) -> NeedsState {
    NeedsState::Waiting(format!("waiting for its turn in the serial group {group}"))
}

fn key_of(service: &ServiceRecord, run: &RunRecord, group: &str) -> GroupKey {
    (project_of(&service.name).to_owned(), service.owner_of(run).to_owned(), group.to_owned())
}

fn memberships(service: &ServiceRecord) -> Vec<(GroupKey, Member)> {
    let runs = service.job.iter().flat_map(JobRecord::unfinished);
    runs.filter_map(|(number, run)| membership(service, number, run)).collect()
}

fn membership(service: &ServiceRecord, number: u64, run: &RunRecord) -> Option<(GroupKey, Member)> {
    let spec = service.spec(run.version).ok()?;
    // As under Slurm, a singleton waits for all scripts with its name, singletons or not.
    let script_name = service.script_name(run.version);
    let group = spec.serial_group().or(script_name)?;
    // A run joins only once its `needs` are met, because it may need a younger member of its own
    // group. A script can depend only on older jobs, so it keeps its place from the start.
    let has_joined = script_name.is_some()
        || spec.needs.is_empty()
        || !run.waits_for_needs()
        || run.needs.as_ref().is_some_and(|needs| needs.state == waiting_for(group));
    let is_admitted = spec.serial_group().is_some() && !run.waits_for_needs();
    let member = Member {
        is_waiting: !is_admitted && run.started_ms.is_none(),
        age: (run.created_ms, service.id, number),
        job: service.name.clone(),
    };
    has_joined.then(|| (key_of(service, run, group), member))
}
