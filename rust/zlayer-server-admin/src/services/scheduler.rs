//! Commits the leader's decisions about services, and handles requests that change a service.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use zlayer_core::command::{Outcome, Refusal};
use zlayer_core::record::NodeId;
use zlayer_core::service::ServiceVerb;
use zlayer_core::state::{EVENTS_KEPT_MIN, State, events_kept};
use zlayer_core::time::MonoMs;
use zlayer_net::task::boxed;
use zlayer_raft::{LeaderId, ProposeError};
use zlayer_requests::answers::services::ServiceChanged;
use zlayer_requests::{AdminError, AdminResponse, Handled, Reply, ServiceRequest, refusal_of};
use zlayer_scheduler::scheduling::{Arrival, Decision, NodeReport, Planner, Undecided};

use super::planner::CommitOutcome;
use super::revivals::confirm_revivals;
use super::state::Services;

/// Maximum time that a request waits for other changes of the same service: a full queue on a slow
/// disk. With its own commit, that stays below the time limit of a forwarded request.
const BUSY_LIMIT: Duration = Duration::from_secs(45);

/// Interval between attempts while a new leader waits for its first reports.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);

/// Interval between passes while nothing is due. The leadership is checked just as often.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Up to this many reports are processed on the caller's thread if the planner is free, because
/// switching threads would cost as much.
const INLINE_REPORTS_MAX: usize = 4;

/// Delay before an entry with an unknown outcome is proposed again. The disk or the other servers
/// are slow in that case.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Number of removed services and jobs whose memory is worth returning to the system: about a
/// megabyte.
const REMOVALS_MIN: usize = 100;

/// The event log is repacked to free memory only if the number of services and jobs has peaked at
/// this value or above. A fleet with many nodes never repacks: it retains more events, and
/// repacking blocks commits.
const REPACK_PEAK_MIN: usize = 2_000;

/// The task that runs the planner for services that have changed.
pub struct Scheduler {
    /// The services to schedule.
    pub services: Arc<Services>,
}

impl Scheduler {
    /// Run until the server stops. The future is boxed, so that its code is compiled in this crate.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(self.run_rounds())
    }

    async fn run_rounds(self) {
        let services = &self.services;
        let mut events = services.common.log.watch();
        let mut peaks = Peaks::default();
        let mut due = None::<MonoMs>;
        loop {
            trim_after_removals(services, &mut peaks);
            let now = services.common.clock.now();
            let wait = due.take().map(|due_at| Duration::from_millis(due_at.since(now)));
            let idle = services.common.checks.next(IDLE_INTERVAL);
            let next = wait.map_or(idle, |wait| idle.min(Instant::now() + wait.min(IDLE_INTERVAL)));
            tokio::select! {
                () = services.common.stopping.cancelled() => return,
                Ok(()) = events.changed() => {}
                () = services.planner_wake.notified() => {}
                () = sleep_until(next) => {}
            }
            let Some(leader) = leader(services) else {
                let has_raft = services.sessions.mode.has_common_log();
                let term = services.leadership.borrow().term;
                services.planner.end(has_raft.then_some(term));
                continue;
            };
            let passed = plan(services, move |services| {
                services.planner.pass(&services.common.state, leader, services.common.clock.now())
            });
            let (decisions, notes, next_reconcile_at) = passed.await.unwrap_or_default();
            due = next_reconcile_at;
            for note in notes {
                let log = Arc::clone(&services.common.log);
                // The planner repeats a command that is lost.
                tokio::spawn(boxed(async move { log.propose_if_leader(leader, note).await }));
            }
            for decision in decisions {
                let services = Arc::clone(services);
                tokio::spawn(boxed(async move {
                    match commit(&services, leader, &decision).await {
                        Ok(_) => drop(
                            services
                                .sessions
                                .mode
                                .replicate(&services.common, &decision.command)
                                .await,
                        ),
                        Err(error) => {
                            let service = &decision.service.name;
                            tracing::debug!(service, %error, "a change of replicas was not committed");
                        }
                    }
                }));
            }
            end_releases(services, leader).await;
        }
    }
}

/// Commit the entries that end releases. An entry that is lost is decided again in the next pass.
async fn end_releases(services: &Arc<Services>, leader: LeaderId) {
    let state = &services.common.state;
    let log = &services.common.log;
    let has_open = |state: &State| state.applications().any(|app| app.open().is_some());
    if !services.sessions.mode.has_common_log() || !state.with_state(has_open) {
        return;
    }
    let ends = plan(services, move |services| {
        let state = &services.common.state;
        let now = services.common.clock.now();
        let ends = |planner: &mut Planner| state.with_state(|state| planner.release_ends(state));
        services.planner.with(state, leader, now, ends)
    });
    let ends = ends.await.unwrap_or_default().into_iter();
    for outcome in join_all(ends.map(|end| log.propose_if_leader(leader, end))).await {
        pause_if_full(&outcome).await;
    }
}

/// Peak numbers of services and jobs.
#[derive(Default)]
struct Peaks {
    /// The peak since memory was last returned to the system.
    since_trim: usize,
    /// The peak since the last trim that left fewer than `REMOVALS_MIN` services and jobs.
    overall: usize,
}

/// Return memory to the system once half of the services and jobs have been removed.
fn trim_after_removals(services: &Services, Peaks { since_trim, overall }: &mut Peaks) {
    let state = &services.common.state;
    let (count, nodes) = state.with_state(|state| (state.service_count(), state.node_count()));
    *since_trim = count.max(*since_trim);
    *overall = count.max(*overall);
    if *since_trim - count >= count.max(REMOVALS_MIN) {
        let is_scattered = *overall >= REPACK_PEAK_MIN && events_kept(nodes) == EVENTS_KEPT_MIN;
        *since_trim = count;
        if count < REMOVALS_MIN {
            *overall = 0;
        }
        let state = Arc::clone(state);
        spawn_blocking(move || {
            if is_scattered {
                state.repack_events();
            }
            super::heap_trim::trim();
        });
    }
}

/// Run `work` on a blocking thread. A panic is logged and does not stop the server: the next leader
/// would panic on the same services, and no server would be left for heartbeats.
///
/// # Errors
/// `work` panicked.
pub async fn plan<T: Send + 'static>(
    services: &Arc<Services>,
    work: impl FnOnce(&Services) -> T + Send + 'static,
) -> Result<T, JoinError> {
    let planning = Arc::clone(services);
    spawn_blocking(move || work(&planning)).await.inspect_err(|error| {
        if error.is_panic() {
            tracing::error!(%error, "the service planner failed; reloading all services");
            services.planner.reload();
        }
    })
}

/// Id of this server's leadership, while a quorum confirms it.
pub fn leader(services: &Services) -> Option<LeaderId> {
    let own_leadership = services.leadership.borrow().own;
    let leads = services.sessions.mode.may_lead(&services.common);
    own_leadership.filter(|_| leads && services.sessions.leases.engine.is_leader())
}

pub(crate) fn leader_or_error(services: &Services) -> Result<LeaderId, AdminError> {
    leader(services).ok_or_else(|| ProposeError::NoLeader.into())
}

/// Commit a decision, and tell the planner the outcome.
async fn commit(
    services: &Arc<Services>,
    leader: LeaderId,
    decision: &Decision,
) -> Result<Outcome, ProposeError> {
    let decided = |command| services.sessions.mode.to_log_command(&services.common, command);
    let command = decided(decision.command.clone());
    let mut outcome = services.common.log.propose_if_leader(leader, command.clone()).await;
    let mut unknown = None;
    // The entry is conditional, so it can safely be proposed again. Once the second attempt has an
    // outcome, the first can no longer commit.
    while let Err(error @ ProposeError::Unknown { .. }) = outcome {
        unknown = Some(error);
        sleep(RETRY_INTERVAL).await;
        outcome = services.common.log.propose_if_leader(leader, command.clone()).await;
    }
    pause_if_full(&outcome).await;
    let fate = match &outcome {
        Ok(Outcome::Written { .. }) => CommitOutcome::Committed,
        Ok(_) | Err(_) if unknown.is_some() => CommitOutcome::Unknown,
        Ok(_) | Err(_) => CommitOutcome::NotCommitted,
    };
    if let (CommitOutcome::Unknown, Some(error)) = (fate, unknown) {
        outcome = Err(error);
    }
    services.planner.settle(
        &services.common.state,
        leader,
        services.common.clock.now(),
        decision,
        fate,
    );
    services.planner_wake.notify_one();
    services.decisions.send_modify(|count| *count += 1);
    outcome
}

/// Pause if the log was full or overloaded, because the planner would repeat the same decision
/// immediately.
async fn pause_if_full(outcome: &Result<Outcome, ProposeError>) {
    if matches!(outcome, Err(ProposeError::LogFull { .. } | ProposeError::Overloaded)) {
        sleep(RETRY_INTERVAL).await;
    }
}

/// Apply a requested change to a service, together with its effects on the replicas, in one entry.
///
/// The work continues if the caller is cancelled, because the planner must learn the outcome of its
/// decision.
pub(crate) async fn change_service(
    services: &Arc<Services>,
    request: ServiceRequest,
) -> Handled<ServiceChanged> {
    if matches!(&request.verb, ServiceVerb::Apply { spec, .. } if spec.network.is_some())
        && !services.sessions.mode.has_common_log()
    {
        let reason = "mode static has no private networks, because its nodes can't agree on addresses: remove the key, or use mode raft";
        let refusal = Refusal::Invalid { field: "network".into(), why: reason.into() };
        return Ok(Reply::refused(refusal));
    }
    let change = tokio::spawn(decide_and_commit(Arc::clone(services), Arc::new(request)));
    change.await.map_err(|error| ProposeError::stopped(&error))?
}

async fn decide_and_commit(
    services: Arc<Services>,
    request: Arc<ServiceRequest>,
) -> Handled<ServiceChanged> {
    let services = &services;
    let arrival = Arrival { at: services.common.clock.now(), submission: request.submission };
    let busy = || Refusal::ServiceBusy { name: request.name.clone() };
    let deadline = Instant::now() + BUSY_LIMIT;
    let permit = timeout_at(deadline, services.changes.enter(&request.name)).await;
    let Ok(Some(_permit)) = permit else {
        return Ok(Reply::refused(busy()));
    };
    let mut decisions = services.decisions.subscribe();
    while Instant::now() < deadline {
        decisions.borrow_and_update();
        let leader = leader_or_error(services)?;
        let shared = Arc::clone(&request);
        let decided = plan(services, move |services| {
            services.planner.decide(
                &services.common.state,
                leader,
                services.common.clock.now(),
                &shared,
                arrival,
            )
        });
        let decided = decided.await.map_err(|error| ProposeError::stopped(&error))?;
        let (decision, mut document) = match decided {
            Ok(decided) => decided,
            Err(Undecided::Refused(refusal)) => return Ok(Reply::refused(refusal)),
            Err(Undecided::Busy) => {
                tokio::select! {
                    _ = decisions.changed() => {}
                    () = sleep(BUSY_INTERVAL) => {}
                }
                continue;
            }
        };
        if request.dry_run {
            let now = services.common.clock.now();
            services.planner.settle(
                &services.common.state,
                leader,
                now,
                &decision,
                CommitOutcome::NotCommitted,
            );
            return Ok(Reply::new(&document));
        }
        match commit(services, leader, &decision).await? {
            Outcome::Written { revision } => {
                document.revision = revision;
                document.partial =
                    services.sessions.mode.replicate(&services.common, &decision.command).await;
                confirm_revivals(services, &mut document).await;
                return Ok(Reply::new(&document));
            }
            // A node that was lost has come back, so decide again.
            Outcome::Refused { refusal: Refusal::ServiceBusy { .. } } => {}
            // Something else, such as the removal of a node, has changed the service in the
            // meantime.
            Outcome::Refused { refusal: Refusal::RevisionMismatch { .. } }
                if request.if_revision.is_none() => {}
            outcome => return Ok(Reply::refused(refusal_of(outcome)?)),
        }
    }
    Ok(Reply::refused(busy()))
}

/// Accept the reports of a server's workers, on the leader.
///
/// # Errors
/// This server does not lead, or the planner failed.
pub async fn take_reports(
    services: &Arc<Services>,
    reports: Vec<(NodeId, NodeReport)>,
) -> Result<AdminResponse, AdminError> {
    let leader = leader_or_error(services)?;
    let is_quick = reports.len() <= INLINE_REPORTS_MAX && services.planner.is_ready(leader);
    let take = move |Services { planner, common, .. }: &Services| {
        planner.take_reports(&common.state, leader, common.clock.now(), &reports);
    };
    if is_quick {
        take(services);
    } else {
        plan(services, take).await.map_err(|error| ProposeError::stopped(&error))?;
    }
    services.planner_wake.notify_one();
    services.decisions.send_modify(|count| *count += 1);
    Ok(Outcome::Done.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_full_or_overloaded_log_delays_the_next_decision() {
        for (outcome, pause) in [
            (Err(ProposeError::LogFull { bytes: 2, max: 1 }), RETRY_INTERVAL),
            (Err(ProposeError::Overloaded), RETRY_INTERVAL),
            (Err(ProposeError::NoLeader), Duration::ZERO),
            (Ok(Outcome::Written { revision: 1 }), Duration::ZERO),
        ] {
            let begin = Instant::now();
            pause_if_full(&outcome).await;
            assert_eq!(begin.elapsed(), pause, "{outcome:?}");
        }
    }
}
