//! Handles reads of applications on the leader, and reads of the sources of services on any server.

use std::collections::BTreeSet;
use std::sync::Arc;

use zlayer_core::application::ApplicationRecord;
use zlayer_core::command::Refusal;
use zlayer_core::names::qualified::{DEFAULT, local_name, project_of};
use zlayer_core::service::{Intent, ServiceRecord};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;
use zlayer_raft::StateView;
use zlayer_requests::answers::applications::{
    ApplicationMember, ApplicationSummary, ApplicationView, ApplicationsPage, PartKind, Sourced,
    SourcesPage,
};
use zlayer_requests::answers::names::Qualified;
use zlayer_requests::{ApplicationQuery, ApplicationsQuery, Handled, Reply, SourcesQuery};
use zlayer_scheduler::scheduling::Planner;
use zlayer_scheduler::verdict::{MemberFacts, judge_application};

use super::application_document::{kind, release};
use super::job_document::JobDocument;
use super::leader_read::read_planner;
use super::state::Services;
use super::verdicts::Judge;

/// Maximum number of services and jobs in one list of sources.
const SOURCED_MAX: usize = 1_000;

/// An application, and the records of its members from the same revision.
type Snapshot = (Arc<ApplicationRecord>, Vec<Arc<ServiceRecord>>);

fn snapshot(state: &State, app: &Arc<ApplicationRecord>) -> Snapshot {
    let members = app.members.keys().filter_map(|name| state.member(app, name));
    (Arc::clone(app), members.cloned().collect())
}

/// Return the applications of a project, or of all.
pub(crate) async fn applications(
    services: &Arc<Services>,
    query: ApplicationsQuery,
) -> Handled<ApplicationsPage> {
    if !services.sessions.mode.has_common_log() {
        let revision = services.common.state.with_state(State::revision);
        return Ok(Reply::new(&ApplicationsPage { items: Vec::new(), revision }));
    }
    read_planner(services, query.project.clone(), move |planner, state, now| {
        let matches = |app: &&Arc<ApplicationRecord>| {
            query.project.as_deref().is_none_or(|project| project == project_of(&app.name))
        };
        let (all, revision): (Vec<Snapshot>, u64) = state.with_state(|state| {
            let all = state.applications().filter(matches).map(|app| snapshot(state, app));
            (all.collect(), state.revision())
        });
        let judge = Judge::new(planner, state, now);
        let items = all.iter().filter_map(|app| Some(view(planner, &judge, now, app)?.summary));
        Some(Reply::new(&ApplicationsPage { items: items.collect(), revision }))
    })
    .await
}

/// Return one application with its releases and members.
pub(crate) async fn application(
    services: &Arc<Services>,
    ApplicationQuery { name }: ApplicationQuery,
) -> Handled<ApplicationView> {
    if !services.sessions.mode.has_common_log() {
        return Ok(Reply::refused(Refusal::ApplicationNotFound { name }));
    }
    read_planner(services, None, move |planner, state: &StateView, now| {
        let app = state.with_state(|state| Ok(snapshot(state, state.existing_application(&name)?)));
        Some(match app {
            Ok(app) => {
                let judge = Judge::new(planner, state, now);
                Reply::new(&view(planner, &judge, now, &app)?)
            }
            Err(refusal) => Reply::refused(refusal),
        })
    })
    .await
}

fn view(
    planner: &Planner,
    judge: &Judge<'_>,
    now: MonoMs,
    (app, records): &Snapshot,
) -> Option<ApplicationView> {
    let parts = || app.in_force().into_iter().flat_map(|release| &release.parts);
    let names = records.iter().map(|record| local_name(&record.name));
    let names: BTreeSet<&str> = names.chain(parts().map(|part| &*part.name)).collect();
    let mut facts = Vec::new();
    let mut members = Vec::new();
    for name in names {
        let record =
            records.iter().map(Arc::as_ref).find(|record| local_name(&record.name) == name);
        let judged = record.map(|record| {
            let job_verdict =
                JobDocument::new(planner, record, now).and_then(|job| job.verdict(None));
            (record, job_verdict.unwrap_or_else(|| judge.service(record).0))
        });
        let member_facts = MemberFacts::gather(app, name, judged);
        let is_job = record.map_or_else(
            || parts().any(|part| part.name == name && part.spec.is_job()),
            |record| record.job.is_some(),
        );
        members.push(ApplicationMember {
            name: name.to_owned(),
            kind: kind(is_job),
            version: record.map(|record| record.rollout.target()),
            standing: member_facts.standing,
            verdict: member_facts.verdict.clone(),
        });
        facts.push(member_facts);
    }
    let newest = app.newest()?;
    let jobs = members.iter().filter(|member| member.kind == PartKind::Job).count();
    let summary = ApplicationSummary {
        name: Qualified(app.name.clone()),
        verdict: judge_application(app, &facts),
        release: release(newest),
        current: app.current().map(|current| current.number),
        rollback_to: app.rollback_target(None).ok().map(|target| target.number),
        is_settled: newest.ended_ms.is_some() && !facts.iter().any(|member| member.is_moving),
        services: members.len() - jobs,
        jobs,
    };
    let releases = app.releases.iter().rev().map(|record| release(record)).collect();
    Some(ApplicationView { summary, releases, members })
}

/// List the services and jobs that were applied from the files of a folder, from this server's
/// state.
pub(crate) fn sources(state: &StateView, query: &SourcesQuery) -> SourcesPage {
    let matches = |service: &&Arc<ServiceRecord>| {
        service.intent != Intent::Remove && service.source_folder() == Some(&query.folder)
    };
    let item = |service: &Arc<ServiceRecord>| Sourced {
        name: local_name(&service.name).to_owned(),
        kind: kind(service.job.is_some()),
        source: service.source.clone(),
    };
    let items = state.with_state(|state| {
        let all = state.services_in(query.project.as_deref().unwrap_or(DEFAULT), "");
        all.filter(matches).take(SOURCED_MAX).map(item).collect()
    });
    SourcesPage { items }
}
