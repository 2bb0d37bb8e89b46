//! Shares the leader's [`Planner`] between threads, and builds responses from it. It proposes
//! nothing: `scheduler` commits the decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_core::access::scope::Scope;
use zlayer_core::command::Command;
use zlayer_core::events::incident::Stall;
use zlayer_core::project::DEFAULT;
use zlayer_core::record::NodeId;
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;
use zlayer_raft::{LeaderId, StateView};
use zlayer_requests::answers::jobs::{JobView, JobsPage};
use zlayer_requests::answers::services::{ServiceChanged, ServiceView, ServicesPage};
use zlayer_requests::{JobQuery, JobsQuery, ServiceQuery, ServiceSelection, ServicesQuery};
use zlayer_scheduler::scheduling::{
    Arrival, Decision, Effects, NodeReport, Planner, ServiceMemory, ServiceRequest,
    SubmissionOrder, Undecided,
};
use zlayer_scheduler::verdict::{ClusterFacts, ClusterHealth, JobFacts, Survey, Tallies};
use zlayer_server_sessions::cluster_clock::ClusterClock;

use super::application_document::direct_change_note;
use super::document;
use super::feed::ChangedServices;
use super::job_document::JobDocument;
use super::job_listing;
use super::quota::ServiceQuota;
use super::remarks;
use super::verdicts::{Judge, excuse_application_rollback};

/// Default page size for services.
const SERVICES_DEFAULT: usize = 1_000;

/// Default and maximum page size for jobs.
const JOBS_DEFAULT: usize = 200;
const JOBS_MAX: usize = 1_000;

/// Total [`ServiceRecord::weight`] that is processed before the planner's lock is released. That
/// takes a few milliseconds.
const TURN_WEIGHT: usize = 4_000;

/// Number of reports that are processed before the lock is released. That takes as long if each has
/// a few hundred new replicas.
const TURN_REPORTS: usize = 16;

/// The leader's planner behind a fair lock. It is empty while another server leads.
pub struct SharedPlanner {
    leading: Mutex<Option<Leading>>,
    /// Held by the next thread in line. Without it, long work would lock `leading` again before a
    /// waiting thread has woken.
    next: Mutex<()>,
    /// The planner's stalled workers, for readers that must not wait for it.
    stalled: Mutex<Arc<BTreeMap<NodeId, Stall>>>,
    clock: Arc<ClusterClock>,
}

#[derive(Debug)]
struct Leading {
    leader: LeaderId,
    planner: Planner,
    quota: ServiceQuota,
    tallies: Tallies,
    order: SubmissionOrder,
}

/// The outcome of proposing a decision.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CommitOutcome {
    /// The decision is in the control state.
    Committed,
    /// The decision was not committed, and never will be.
    NotCommitted,
    /// The decision may have been committed. If not, it never will be.
    Unknown,
}

/// Return the services and jobs of a project, or of all projects for `*`, with names after `after`.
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
        Self { leading: Mutex::default(), next: Mutex::default(), stalled: Mutex::default(), clock }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Leading>> {
        let _next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        self.leading.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return why a node's worker is stalled, as of this server's latest leadership.
    pub(crate) fn stall(&self, node: NodeId) -> Option<Stall> {
        self.stalled.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }

    /// Whether the planner of this leadership is unlocked and has loaded the control state.
    pub(super) fn is_ready(&self, leader: LeaderId) -> bool {
        let is_ready =
            |leading: &Leading| leading.leader == leader && !leading.planner.is_about_to_load();
        self.leading.try_lock().is_ok_and(|leading| leading.as_ref().is_some_and(is_ready))
    }

    /// Run `work` with the planner of a leadership, after bringing it up to date with the control
    /// state.
    pub(super) fn with<T>(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        work: impl FnOnce(&mut Planner) -> T,
    ) -> T {
        work(&mut self.follow(&mut self.lock(), state, leader, now).planner)
    }

    /// As [`SharedPlanner::with`], for work that makes no decisions. Such work may take many turns.
    /// If this server has been re-elected in the meantime, the work continues with the new planner
    /// instead of replacing it.
    fn read<T>(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        work: impl FnOnce(&mut Leading) -> T,
    ) -> T {
        let mut leading = self.lock();
        let newer = leading
            .as_ref()
            .map(|current| current.leader)
            .filter(|current| current.term > leader.term);
        work(self.follow(&mut leading, state, newer.unwrap_or(leader), now))
    }

    /// Return the planner of a leadership, creating it if needed, and bring it up to date with the
    /// control state.
    fn follow<'a>(
        &self,
        leading: &'a mut Option<Leading>,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
    ) -> &'a mut Leading {
        leading.take_if(|current| current.leader != leader);
        let leading = leading.get_or_insert_with(|| Leading {
            leader,
            planner: Planner::default(),
            quota: ServiceQuota::default(),
            tallies: Tallies::default(),
            order: SubmissionOrder::new(now),
        });
        leading.planner.set_time_unknown(!self.clock.is_decided());
        leading.planner.set_time(now, self.clock.now());
        if leading.planner.is_about_to_load() {
            // Loading scans all replicas, so it reads a copy of the state and does not block the
            // log.
            leading.planner.follow(&state.with_state(State::clone), now);
        }
        state.with_state(|state| leading.planner.follow(state, now));
        *self.stalled.lock().unwrap_or_else(PoisonError::into_inner) =
            Arc::clone(leading.planner.fleet().stalled());
        leading
    }

    /// Process items in turns, releasing the lock in between. `work` returns the weight of the item
    /// that it processed.
    fn in_turns<Item>(
        &self,
        (state, leader, now): (&StateView, LeaderId, MonoMs),
        items: impl IntoIterator<Item = Item>,
        mut work: impl FnMut(&mut Leading, Item) -> usize,
    ) {
        let mut items = items.into_iter().peekable();
        while items.peek().is_some() {
            self.read(state, leader, now, |leading| {
                let mut weight = 0;
                while let Some(item) = items.next_if(|_| weight < TURN_WEIGHT) {
                    weight += work(leading, item);
                }
            });
        }
    }

    /// Drop the planner, unless its term is `open_term`, in which this server may lead again.
    ///
    /// A leader that has lost its quorum for a while can resume without an election. Followers that
    /// have not noticed do not send their workers' reports again, so the planner must keep them.
    pub(crate) fn end(&self, open_term: Option<u64>) {
        self.lock().take_if(|leading| Some(leading.leader.term) != open_term);
    }

    /// Reload the placements from the control state, after something other than the planner has
    /// changed them.
    pub fn reload(&self) {
        if let Some(leading) = &mut *self.lock() {
            leading.planner.reload();
            leading.quota.forget();
        }
    }

    /// Pass the reports of workers to the planner.
    pub(crate) fn take_reports(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        reports: &[(NodeId, NodeReport)],
    ) {
        for chunk in reports.chunks(TURN_REPORTS) {
            self.read(state, leader, now, |Leading { planner, .. }| {
                state.with_state(|state| planner.take_reports(state, now, chunk));
            });
        }
    }

    /// Make one turn's worth of decisions for the services that have changed. Also return the
    /// commands that record incidents and found volumes, and the time of the next pass.
    pub(crate) fn pass(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
    ) -> (Vec<Decision>, Vec<Command>, Option<MonoMs>) {
        self.with(state, leader, now, |planner| {
            let mut notes = state.with_state(|state| planner.take_incidents(state, now));
            notes.extend(state.with_state(|state| planner.take_disk_notes(state, now)));
            let drafts = state.with_state(|state| planner.take_some_due(state, now, TURN_WEIGHT));
            // The state is not locked here, so the log is not blocked.
            let decisions = drafts.into_iter().filter_map(|draft| planner.decide(draft, now));
            (decisions.collect(), notes, planner.next_reconcile_at())
        })
    }

    /// Decide on a requested change. Returns the decision, and the response that describes it.
    ///
    /// # Errors
    /// The change is refused, or the planner is busy.
    pub(crate) fn decide(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        request: &ServiceRequest,
        arrival: Arrival,
    ) -> Result<(Decision, ServiceChanged), Undecided> {
        let decided = self.with(state, leader, now, |planner| {
            let draft = state.with_state(|state| planner.draft(state, request, now))?;
            state.with_state(|state| draft.check_side_effects(state, &request.verb))?;
            // A requested change always yields an entry, unless the planner is busy.
            let decision = planner.decide(draft, now).ok_or(Undecided::Busy)?;
            let mut document = document::change(planner.fleet(), &decision, &request.verb);
            if request.dry_run && matches!(request.verb, ServiceVerb::Apply { .. }) {
                let current = state.with_state(|state| state.service(&request.name).cloned());
                document.up_to_date =
                    current.is_some_and(|existing| existing.is_no_op_apply(&decision.service));
            }
            if let Some(job) = JobDocument::new(planner, &decision.service, now) {
                state.with_state(|state| {
                    job.describe_change(state, request, &decision, &mut document);
                });
            }
            let notes =
                state.with_state(|state| remarks::on_change(state, &decision, &request.verb));
            document.notes.extend(notes);
            let member_note =
                |state: &State| direct_change_note(state, &decision.service, &request.verb);
            document.notes.extend(state.with_state(member_note));
            Ok::<_, Undecided>((decision, document))
        });
        let (decision, document) = decided?;
        self.check_quota(state, leader, &decision)?;
        let effects = state.with_state(|state| {
            let before = state.service(&request.name).map(AsRef::as_ref);
            Effects::of_service(&request.verb, before, &decision.service)
        });
        // If the check of a real apply finds a part up to date, no other request for that part
        // follows.
        let is_final = !request.dry_run || document.up_to_date && arrival.submission.is_some();
        if let Err(refusal) = self.admit_in_order(state, leader, now, effects, arrival, is_final) {
            self.settle(state, leader, now, &decision, CommitOutcome::NotCommitted);
            return Err(refusal);
        }
        Ok((decision, document))
    }

    /// Refuse an apply that would overwrite a later change. If the request `is_final`, earlier
    /// applies may not overwrite it.
    pub(super) fn admit_in_order(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        effects: Effects,
        arrival: Arrival,
        is_final: bool,
    ) -> Result<(), Undecided> {
        let mut leading = self.lock();
        let Leading { order, .. } =
            leading.as_mut().filter(|known| known.leader == leader).ok_or(Undecided::Busy)?;
        state.with_state(|state| order.check(state, &effects, arrival, (now, self.clock.now())))?;
        if is_final {
            order.record(effects, arrival, now);
        }
        Ok(())
    }

    /// Withdraw a decision that would exceed the quota of all declarations.
    fn check_quota(
        &self,
        state: &StateView,
        leader: LeaderId,
        decision: &Decision,
    ) -> Result<(), Undecided> {
        let mut leading = self.lock();
        let leading =
            leading.as_mut().filter(|current| current.leader == leader).ok_or(Undecided::Busy)?;
        let before = state.with_state(|state| state.service(&decision.service.name).cloned());
        let all = || state.with_state(|state| state.services_after("").cloned().collect());
        leading.quota.admit(before.as_deref(), &decision.service, all).map_err(|refusal| {
            leading.planner.undone(decision);
            Undecided::Refused(refusal)
        })
    }

    /// Refuse a service of a release that would exceed the quota of all declarations.
    pub(super) fn admit_bytes(
        &self,
        state: &StateView,
        leader: LeaderId,
        after: &ServiceRecord,
    ) -> Result<(), Undecided> {
        let mut leading = self.lock();
        let leading =
            leading.as_mut().filter(|current| current.leader == leader).ok_or(Undecided::Busy)?;
        let before = state.with_state(|state| state.service(&after.name).cloned());
        let all = || state.with_state(|state| state.services_after("").cloned().collect());
        Ok(leading.quota.admit(before.as_deref(), after, all)?)
    }

    /// Tell the planner of a leadership the outcome of its decision.
    pub(crate) fn settle(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        decision: &Decision,
        fate: CommitOutcome,
    ) {
        let mut leading = self.lock();
        let Some(Leading { planner, .. }) =
            leading.as_mut().filter(|current| current.leader == leader)
        else {
            return;
        };
        match fate {
            CommitOutcome::Committed => {
                state.with_state(|state| planner.committed(decision, state, now));
            }
            CommitOutcome::NotCommitted => planner.undone(decision),
            CommitOutcome::Unknown => planner.lost(decision),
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
                    .filter(|service| service.job.is_none())
                    .take(limit)
                    .cloned()
                    .collect();
            (services, state.revision())
        });
        let mut counted = Vec::with_capacity(services.len());
        self.in_turns((state, leader, now), &services, |leading, service| {
            let (tally, is_counted) = leading.tallies.get(&leading.planner, service, now);
            counted.push(tally);
            if is_counted { service.weight() } else { 1 }
        });
        let unknown = ServiceMemory::default();
        self.read(state, leader, now, |Leading { planner, .. }| {
            let judge = Judge::new(planner, state, now);
            let items = services.iter().zip(counted).map(|(service, tally)| {
                let memory = planner.memory(&service.name).unwrap_or(&unknown);
                let judged = judge.service_with_tally(service, tally);
                document::summary(planner.fleet(), service, memory, judged, now)
            });
            ServicesPage { items: items.collect(), revision }
        })
    }

    /// One service with its replicas; `None` if there is no such service.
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
        let names = node_names(state, nodes);
        let unknown = ServiceMemory::default();
        self.read(state, leader, now, |Leading { planner, tallies, .. }| {
            let memory = planner.memory(&service.name).unwrap_or(&unknown);
            let (tally, _) = tallies.get(planner, &service, now);
            let judged = Judge::new(planner, state, now).service_with_tally(&service, tally);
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
        let mut survey = survey.within(Scope::new(project));
        let all: Vec<Arc<ServiceRecord>> =
            state.with_state(|state| listed(state, project.or(Some("*")), "").cloned().collect());
        self.in_turns((state, leader, now), &all, |Leading { planner, tallies, .. }, service| {
            if let Some(job) = JobFacts::gather(planner, service, now) {
                survey.job(&service.name, &job);
                return service.weight();
            }
            let (mut tally, is_counted) = tallies.get(planner, service, now);
            excuse_application_rollback(state, service, &mut tally.facts);
            survey.service(&service.name, &tally.facts);
            if is_counted { service.weight() } else { 1 }
        });
        let mut health = survey.finish(facts);
        self.read(state, leader, now, |Leading { planner, tallies, .. }| {
            Judge::new(planner, state, now).add_details(&mut health, &all, tallies);
        });
        health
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
                .filter(|service| job_listing::is_listed(service, query));
            (jobs.take(limit).cloned().collect(), state.revision())
        });
        self.with(state, leader, now, |planner| {
            let (items, more) =
                job_listing::items(planner, jobs.iter().map(Arc::as_ref), query, now);
            JobsPage { items, revision, more }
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
        let nodes =
            service.replicas().map(|(_, replica)| replica.grant.node).chain(traced).chain(failed);
        let names = node_names(state, nodes);
        self.with(state, leader, now, |planner| {
            JobDocument::new(planner, service, now)?.view(query, &names)
        })
    }

    /// Return the services that may have changed since the last call in this leadership, including
    /// the `unchecked` ones, and whether that list is complete.
    pub fn changed(
        &self,
        state: &StateView,
        leader: LeaderId,
        now: MonoMs,
        selected: &ServiceSelection,
        unchecked: &[Arc<str>],
    ) -> (ChangedServices, bool) {
        let (names, is_all) = self.with(state, leader, now, |planner| {
            planner.mark_watched(unchecked.iter().map(ToString::to_string));
            state.with_state(|state| {
                planner.take_changed(state, now, |name| selected.contains(name))
            })
        });
        let mut changed = Vec::with_capacity(names.len());
        self.in_turns((state, leader, now), names, |Leading { planner, .. }, name| {
            let service = state.with_state(|state| state.service(&name).cloned());
            if !selected.contains(&name) {
                if service.is_none_or(|service| service.job.is_none()) {
                    changed.push((name.into(), None));
                }
                return 1;
            }
            let service = service.filter(|service| service.job.is_none());
            let items = service.map(|service| {
                let nodes =
                    node_names(state, service.replicas().map(|(_, replica)| replica.grant.node));
                document::items(planner.fleet(), &service, &nodes)
            });
            let items = items.unwrap_or_default();
            let weight = 1 + items.len();
            changed.push((name.into(), Some(items)));
            weight
        });
        (changed, is_all)
    }
}

/// Return the names of these nodes, skipping those that were removed.
fn node_names(state: &StateView, nodes: impl Iterator<Item = NodeId>) -> BTreeMap<NodeId, String> {
    let nodes: BTreeSet<NodeId> = nodes.collect();
    state.with_state(|state| {
        let members = nodes.into_iter().filter_map(|id| state.node(id));
        members.map(|node| (node.id, node.name.clone())).collect()
    })
}
