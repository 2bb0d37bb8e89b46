//! The health of an application: that of its newest release, and of its members.

use serde::Serialize;
use zlayer_core::application::{ApplicationRecord, Release, ReleaseState};
use zlayer_core::rollout::Phase;
use zlayer_core::service::{Intent, ServiceRecord};

use super::health::HealthState::{self, Degraded, Failed, Stopped, Updating};
use super::health::Verdict;

/// Maximum number of members that a reason names.
const NAMED_MAX: usize = 3;

/// How a service or job relates to the release that is in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MemberStanding {
    /// The member has the release's declaration.
    Released,
    /// The member has another declaration.
    Changed,
    /// The member is not in the release, and was not pruned.
    LeftOver,
    /// The member is in the release, and was removed.
    Missing,
}

/// What the leader knows of one service or job of an application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberFacts {
    /// Its name within the project.
    pub name: String,
    /// Whether it has the release's declaration.
    pub standing: MemberStanding,
    /// Health of the service or job itself.
    pub verdict: Verdict,
    /// The member is being rolled out, rolled back or removed.
    pub is_moving: bool,
}

impl MemberFacts {
    /// Gather the facts of a name that the application or its release has. `found` is its record, with its verdict.
    pub fn of(
        app: &ApplicationRecord,
        name: &str,
        found: Option<(&ServiceRecord, Verdict)>,
    ) -> Self {
        let part = app.in_force().and_then(|release| release.part(name));
        let (service, verdict) = found.unzip();
        let standing = match (part, service.filter(|one| one.intent != Intent::Remove)) {
            (None, _) => MemberStanding::LeftOver,
            (Some(_), None) => MemberStanding::Missing,
            // No automatic or manual rollback changes a job without a schedule.
            (Some(part), Some(service))
                if part.spec.runs_once() || part.is_declared_by(service) =>
            {
                MemberStanding::Released
            }
            (Some(_), Some(_)) => MemberStanding::Changed,
        };
        let is_moving = service.is_some_and(|service| {
            let is_rolling = matches!(service.rollout.phase, Phase::Rolling | Phase::RollingBack);
            service.intent == Intent::Remove || is_rolling && !service.waits_to_begin()
        });
        let is_needed = part.is_some_and(|part| !part.spec.runs_once());
        let verdict = match verdict.filter(|_| standing != MemberStanding::Missing) {
            Some(verdict) => verdict,
            None => Verdict::notice(if is_needed { Degraded } else { Stopped }, "it was removed"),
        };
        Self { name: name.to_owned(), standing, verdict, is_moving }
    }
}

/// Judge an application. It is no better than its newest release, and than the worst of its members.
pub fn judge_application(application: &ApplicationRecord, members: &[MemberFacts]) -> Verdict {
    let mut verdict = application.newest().map_or(Verdict::ok(), of_release);
    let is_stopped = |one: &MemberFacts| one.verdict.health == Stopped;
    let is_released = |one: &&MemberFacts| one.standing != MemberStanding::LeftOver;
    let is_job = |one: &MemberFacts| {
        let part = application.in_force().and_then(|release| release.part(&one.name));
        part.is_some_and(|part| part.spec.is_job())
    };
    let mut services = members.iter().filter(is_released).filter(|one| !is_job(one)).peekable();
    if verdict.health == HealthState::Ok && services.peek().is_some() && services.all(is_stopped) {
        return Verdict::notice(Stopped, "all of its services were stopped");
    }
    // To the other members, a stopped service is as good as down.
    let health_of = |one: &MemberFacts| match one.verdict.health {
        Stopped if is_released(&one) && !is_job(one) => Degraded,
        Stopped => HealthState::Ok,
        health => health,
    };
    // The release's own reason says so already.
    let is_implied = |one: &MemberFacts| {
        verdict.health <= health_of(one) && verdict.health < Updating && !one.verdict.alarm
    };
    let is_notable = |one: &&MemberFacts| health_of(one) < HealthState::Ok && !is_implied(one);
    let mut notable: Vec<&MemberFacts> = members.iter().filter(is_notable).collect();
    notable.sort_by_key(|one| health_of(one));
    verdict.health = notable.iter().map(|one| health_of(one)).fold(verdict.health, Ord::min);
    verdict.alarm = members.iter().any(|one| one.verdict.alarm);
    for one in notable.iter().take(NAMED_MAX) {
        verdict = verdict.with_detail(Some(format!("{}: {}", one.name, one.verdict.reason)));
        verdict.advice.extend(one.verdict.advice.iter().cloned());
    }
    let more = notable.len().saturating_sub(NAMED_MAX);
    verdict.with_detail((more > 0).then(|| format!("and {more} more")))
}

fn of_release(Release { number, state, .. }: &Release) -> Verdict {
    match state {
        ReleaseState::Rolling => {
            Verdict::notice(Updating, format!("release {number} is rolling out"))
        }
        ReleaseState::Failed(failure) => {
            let back = failure.returned_to.map(|to| format!(", back to release {to}"));
            let (back, why) = (back.unwrap_or_default(), failure.reason());
            Verdict::notice(Failed, format!("release {number} failed{back}: {why}"))
        }
        ReleaseState::Succeeded | ReleaseState::Superseded => Verdict::ok(),
    }
}
