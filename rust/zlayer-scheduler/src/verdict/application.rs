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

/// The facts about one service or job of an application.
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
    /// Gather the facts of a name that the application or its release has. `member` is its record
    /// and verdict, if it exists.
    pub fn gather(
        app: &ApplicationRecord,
        name: &str,
        member: Option<(&ServiceRecord, Verdict)>,
    ) -> Self {
        let part = app.in_force().and_then(|release| release.part(name));
        let (service, verdict) = member.unzip();
        let standing = match (part, service.filter(|service| service.intent != Intent::Remove)) {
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

/// Judge an application. Its health is the worst of its newest release and its members.
pub fn judge_application(application: &ApplicationRecord, members: &[MemberFacts]) -> Verdict {
    let mut verdict = application.newest().map_or(Verdict::ok(), release_verdict);
    let is_stopped = |member: &MemberFacts| member.verdict.health == Stopped;
    let is_released = |member: &&MemberFacts| member.standing != MemberStanding::LeftOver;
    let is_job = |member: &MemberFacts| {
        let part = application.in_force().and_then(|release| release.part(&member.name));
        part.is_some_and(|part| part.spec.is_job())
    };
    let mut services =
        members.iter().filter(is_released).filter(|member| !is_job(member)).peekable();
    if verdict.health == HealthState::Ok && services.peek().is_some() && services.all(is_stopped) {
        return Verdict::notice(Stopped, "all of its services were stopped");
    }
    // To the application's other services, a stopped service is as bad as one that is down.
    let health_of = |member: &MemberFacts| match member.verdict.health {
        Stopped if is_released(&member) && !is_job(member) => Degraded,
        Stopped => HealthState::Ok,
        health => health,
    };
    // Omit members whose state the release's own reason already implies.
    let is_implied = |member: &MemberFacts| {
        verdict.health <= health_of(member) && verdict.health < Updating && !member.verdict.alarm
    };
    let is_notable =
        |member: &&MemberFacts| health_of(member) < HealthState::Ok && !is_implied(member);
    let mut notable: Vec<&MemberFacts> = members.iter().filter(is_notable).collect();
    notable.sort_by_key(|member| health_of(member));
    verdict.health = notable.iter().map(|member| health_of(member)).fold(verdict.health, Ord::min);
    verdict.alarm = members.iter().any(|member| member.verdict.alarm);
    for member in notable.iter().take(NAMED_MAX) {
        verdict = verdict.with_detail(Some(format!("{}: {}", member.name, member.verdict.reason)));
        verdict.advice.extend(member.verdict.advice.iter().cloned());
    }
    let more = notable.len().saturating_sub(NAMED_MAX);
    verdict.with_detail((more > 0).then(|| format!("and {more} more")))
}

fn release_verdict(Release { number, state, .. }: &Release) -> Verdict {
    match state {
        ReleaseState::Rolling => {
            Verdict::notice(Updating, format!("release {number} is rolling out"))
        }
        ReleaseState::Failed(failure) => {
            let back = failure.returned_to.map(|to| format!(", back to release {to}"));
            let back = back.unwrap_or_default();
            let reason = failure.reason();
            Verdict::notice(Failed, format!("release {number} failed{back}: {reason}"))
        }
        ReleaseState::Succeeded | ReleaseState::Superseded => Verdict::ok(),
    }
}
