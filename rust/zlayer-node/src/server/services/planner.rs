//! Guards the leader's [`Planner`], and shows its services. It proposes nothing: `scheduler` brings decisions into the log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_core::project::DEFAULT;
use zlayer_core::record::NodeId;
use zlayer_core::scheduling::{
    Decision, NodeReport, Planner, ServiceMemory, ServiceRequest, Undecided,
};
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;
use zlayer_core::verdict::{ClusterFacts, ClusterHealth, Survey};
use zlayer_raft::{LeaderId, StateView};

use super::application_document::on_member;
use super::document;
use super::job_document::JobDocument;
use super::quota::ServiceQuota;
use super::remarks;
use super::table::ServiceItems;
use super::verdicts::Judge;
use crate::answers::jobs::{JobView, JobsPage};
use crate::answers::services::{ServiceChanged, ServiceView, ServicesPage};
use crate::cluster_clock::ClusterClock;
use crate::requests::{JobQuery, JobsQuery, ServiceQuery, ServicesQuery};

/// Services on one page when the query names no limit.
const SERVICES_DEFAULT: usize = 1_000;

/// Jobs on one page when the query names no limit, and at most.
const JOBS_DEFAULT: usize = 200;
const JOBS_MAX: usize = 1_000;

/// Services as they are; without items if they were removed.
pub(crate) type ChangedServices = Vec<(Arc<str>, ServiceItems)>;

/// The leader's planner; none while another server leads.
pub(crate) struct SharedPlanner {
    leading: Mutex<Option<Leading>>,
    clock: Arc<ClusterClock>,
}

#[derive(Debug)]
struct Leading {
    leader: LeaderId,
    planner: Planner,
    quota: ServiceQuota,
}

/// What became of a decision.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fate {
    /// It is in the control state.
    Committed,
    /// It is not, and will not be.
    Undone,
    /// It is there or not, and will not come later.
    Unknown,
}

/// Return the services and jobs that a query of a page asks for.
fn listed<'a>(
    state: &'a State,
    project: Option<&str>,
    after: &'a str,
) -> Box<dyn Iterator<Item = &'a Arc<ServiceRecord>> + 'a> {
    match project.unwrap_or(DEFAULT) {
        "*" => Box::new(state.services_after(after)),
        project => Box::new(state.services_in(project, after)),
    }
}

impl SharedPlanner {
    pub(crate) fn new(clock: Arc<ClusterClock>) -> Self {
        Self { leading: Mutex::default(), clock }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Leading>> {
        self.leading.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Use the planner of a leadership, which has followed the control state.
    pub(super) fn with<T>(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        work: impl FnOnce(&mut Planner) -> T,
    ) -> T {
        let mut leading = self.lock();
        let leading = match &mut *leading {
            Some(known) if known.leader == leader => known,
            other => other.insert(Leading {
                leader,
                planner: Planner::default(),
                quota: ServiceQuota::default(),
            }),
        };
        leading.planner.set_time_open(!self.clock.is_decided());
        leading.planner.set_time(now, self.clock.now());
        state.with_state(|state| leading.planner.follow(state, now));
        work(&mut leading.planner)
    }

    /// Forget everything, unless the leadership is of `open_term`, in which this server may lead again.
    ///
    /// A leader that has missed its quorum for a while resumes without an election. Followers that have not noticed do not
    /// repeat the reports of their workers.
    pub(crate) fn end(&self, open_term: Option<u64>) {
        self.lock().take_if(|leading| Some(leading.leader.term) != open_term);
    }

    /// Take over again what is placed: somebody else has changed it.
    pub(crate) fn reload(&self) {
        if let Some(leading) = &mut *self.lock() {
            leading.planner.reload();
            leading.quota.forget();
        }
    }

    /// Take the reports of workers.
    pub(crate) fn take_reports(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        reports: &[(NodeId, NodeReport)],
    ) {
        self.with(state, leader, now, |planner| {
            state.with_state(|state| planner.take_reports(state, now, reports));
        });
    }

    /// Decide about all services for which something has changed.
    pub(crate) fn pass(&self, state: &StateView, leader: LeaderId, now: MonoMs) -> Vec<Decision> {
        self.with(state, leader, now, |planner| {
            let drafts = state.with_state(|state| planner.take_due(state, now));
            // The log goes on meanwhile.
            drafts.into_iter().filter_map(|draft| planner.decide(draft, now)).collect()
        })
    }

    /// When a service has to be looked at again though nothing changes.
    pub(crate) fn next_look(&self) -> Option<MonoMs> {
        self.lock().as_ref().and_then(|leading| leading.planner.next_look())
    }

    /// Decide what somebody asks for; return it with a description for people.
    ///
    /// # Errors
    /// [`Undecided`], of both kinds.
    pub(crate) fn decide(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        request: &ServiceRequest,
    ) -> Result<(Decision, ServiceChanged), Undecided> {
        let decided = self.with(state, leader, now, |planner| {
            let draft = state.with_state(|state| planner.draft(state, request, now))?;
            // What is asked for is an entry in any case.
            let decision = planner.decide(draft, now).ok_or(Undecided::Busy)?;
            let mut document = document::change(planner.fleet(), &decision, &request.verb);
            if request.dry_run && matches!(request.verb, ServiceVerb::Apply { .. }) {
                let known = state.with_state(|state| state.service(&request.name).cloned());
                document.up_to_date = known.is_some_and(|one| one.is_up_to_date(&decision.service));
            }
            if let Some(job) = JobDocument::of(planner, &decision.service, now) {
                state.with_state(|state| {
                    job.describe_change(state, request, &decision, &mut document);
                });
            }
            let said =
                state.with_state(|state| remarks::on_change(state, &decision, &request.verb));
            document.notes.extend(said);
            let of_member = |state: &State| on_member(state, &decision.service, &request.verb);
            document.notes.extend(state.with_state(of_member));
            Ok::<_, Undecided>((decision, document))
        });
        let (decision, document) = decided?;
        self.check_quota(state, leader, &decision)?;
        Ok((decision, document))
    }

    /// Take a decision back if services have no room for it.
    fn check_quota(
        &self,
        state: &StateView,
        leader: LeaderId,
        decision: &Decision,
    ) -> Result<(), Undecided> {
        let mut leading = self.lock();
        let leading =
            leading.as_mut().filter(|known| known.leader == leader).ok_or(Undecided::Busy)?;
        let before = state.with_state(|state| state.service(&decision.service.name).cloned());
        let all = || state.with_state(|state| state.services_after("").cloned().collect());
        leading.quota.admit(before.as_deref(), &decision.service, all).map_err(|refusal| {
            leading.planner.undone(decision);
            Undecided::Refused(refusal)
        })
    }

    /// Refuse a service of a release if services have no room for it.
    pub(super) fn admit_bytes(
        &self,
        state: &StateView,
        leader: LeaderId,
        after: &ServiceRecord,
    ) -> Result<(), Undecided> {
        let mut leading = self.lock();
        let leading =
            leading.as_mut().filter(|known| known.leader == leader).ok_or(Undecided::Busy)?;
        let before = state.with_state(|state| state.service(&after.name).cloned());
        let all = || state.with_state(|state| state.services_after("").cloned().collect());
        Ok(leading.quota.admit(before.as_deref(), after, all)?)
    }

    /// Note what became of a decision of a leadership.
    pub(crate) fn settle(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        decision: &Decision,
        fate: Fate,
    ) {
        let mut leading = self.lock();
        let Some(Leading { planner, .. }) = leading.as_mut().filter(|known| known.leader == leader)
        else {
            return;
        };
        match fate {
            Fate::Committed => {
                state.with_state(|state| planner.committed(decision, state, now));
            }
            Fate::Undone => planner.undone(decision),
            Fate::Unknown => planner.lost(decision),
        }
    }

    /// A page of services.
    pub(crate) fn services(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        query: &ServicesQuery,
    ) -> ServicesPage {
        let limit = if query.limit == 0 { SERVICES_DEFAULT } else { query.limit };
        let (services, revision) = state.with_state(|state| {
            let services: Vec<Arc<ServiceRecord>> =
                listed(state, query.project.as_deref(), &query.after)
                    .filter(|one| one.job.is_none())
                    .take(limit)
                    .cloned()
                    .collect();
            (services, state.revision())
        });
        let unknown = ServiceMemory::default();
        self.with(state, leader, now, |planner| {
            let judge = Judge::new(planner, state, now);
            let items = services.iter().map(|service| {
                let memory = planner.memory(&service.name).unwrap_or(&unknown);
                document::summary(planner.fleet(), service, memory, judge.service(service), now)
            });
            ServicesPage { items: items.collect(), revision }
        })
    }

    /// One service with its replicas; none if there is none.
    pub(crate) fn service(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        query: &ServiceQuery,
    ) -> Option<ServiceView> {
        let service = state.with_state(|state| state.service(&query.name).cloned());
        let service = service.filter(|service| service.job.is_none())?;
        let nodes = service.replicas().map(|(_, replica)| replica.grant.node);
        let nodes = nodes.chain(service.former.iter().map(|former| former.node));
        let mut names: BTreeMap<NodeId, String> = nodes.map(|id| (id, String::new())).collect();
        state.with_state(|state| {
            let is_asked = |id: &NodeId| names.contains_key(id);
            names = state
                .nodes()
                .filter(|node| is_asked(&node.id))
                .map(|node| (node.id, node.name.clone()))
                .collect();
        });
        let unknown = ServiceMemory::default();
        self.with(state, leader, now, |planner| {
            let memory = planner.memory(&service.name).unwrap_or(&unknown);
            let judged = Judge::new(planner, state, now).service(&service);
            document::service(planner.fleet(), &service, memory, judged, query.why, &names, now)
        })
    }

    /// Add all services and jobs to a survey, and finish it.
    pub(crate) fn health(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        survey: Survey,
        facts: &ClusterFacts,
        project: Option<&str>,
    ) -> ClusterHealth {
        self.with(state, leader, now, |planner| {
            Judge::new(planner, state, now).cluster(survey, facts, project)
        })
    }

    /// A page of jobs.
    pub(crate) fn jobs(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        query: &JobsQuery,
    ) -> JobsPage {
        let limit = if query.limit == 0 { JOBS_DEFAULT } else { query.limit.min(JOBS_MAX) };
        let (jobs, revision): (Vec<Arc<ServiceRecord>>, u64) = state.with_state(|state| {
            let jobs = listed(state, query.project.as_deref(), &query.after)
                .filter(|one| one.job.is_some());
            (jobs.take(limit).cloned().collect(), state.revision())
        });
        self.with(state, leader, now, |planner| {
            let items =
                jobs.iter().filter_map(|job| JobDocument::of(planner, job, now)?.summary(None));
            JobsPage { items: items.collect(), revision }
        })
    }

    /// One job with one of its runs.
    pub(crate) fn job(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        service: &ServiceRecord,
        query: &JobQuery,
    ) -> Option<JobView> {
        let job = service.job.as_ref()?;
        let run = job.runs.get(&query.run.unwrap_or(job.last_run));
        let traced = run.iter().flat_map(|run| &run.traces).map(|trace| trace.node);
        let failed = run.iter().flat_map(|run| &run.failures).map(|group| group.first.node);
        let nodes = service.replicas().map(|(_, one)| one.grant.node).chain(traced).chain(failed);
        let names = state.with_state(|state| {
            let asked = nodes.filter_map(|id| state.node(id));
            asked.map(|node| (node.id, node.name.clone())).collect()
        });
        self.with(state, leader, now, |planner| {
            JobDocument::of(planner, service, now)?.view(query, &names)
        })
    }

    /// The services that may look different since the last call in this leadership; and whether these are all.
    pub(crate) fn changed(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
    ) -> (ChangedServices, bool) {
        self.with(state, leader, now, |planner| {
            let mut nodes = BTreeMap::new();
            let (services, is_all) = state.with_state(|state| {
                let (names, is_all) = planner.take_changed(state, now);
                let services = names.into_iter().map(|name| {
                    let service = state.service(&name).filter(|one| one.job.is_none()).cloned();
                    let replicas = service.iter().flat_map(|service| service.replicas());
                    for node in replicas.filter_map(|(_, replica)| state.node(replica.grant.node)) {
                        nodes.entry(node.id).or_insert_with(|| node.name.clone());
                    }
                    (name, service)
                });
                (services.collect::<Vec<_>>(), is_all)
            });
            // The log goes on meanwhile.
            let items = services.into_iter().map(|(name, service)| {
                let items =
                    service.map(|service| document::items(planner.fleet(), &service, &nodes));
                (name.into(), items.unwrap_or_default())
            });
            (items.collect(), is_all)
        })
    }
}
