//! An application with its members and releases.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;
use crate::names::qualified::local_name;
use crate::resources::ServiceId;
use crate::service::{ServiceRecord, Spec, VersionNote};
use crate::time::UnixMs;

/// Feature level that introduced applications.
pub const APPLICATIONS_LEVEL: FeatureLevel = 6;

/// Maximum number of applications in a cluster. The leader checks each in every pass.
pub const APPLICATIONS_MAX: usize = 1_000;

/// Maximum number of services and jobs in one release, which is a single log entry.
pub const PARTS_MAX: usize = 100;

/// Maximum number of members (services and jobs) of an application: as many as one release may
/// declare, plus as many again that are left over from earlier releases.
pub const MEMBERS_MAX: usize = 2 * PARTS_MAX;

/// Number of releases that are retained. They always include the newest successful release and the
/// target of a rollback.
pub const RELEASES_KEPT: usize = 10;

/// Maximum size of the declarations of one release, as JSON: its entry stays below the log's limit
/// of a megabyte.
pub const RELEASE_BYTES_MAX: usize = 768 << 10;

/// Maximum size of all applications with their kept releases, as JSON: every snapshot holds them.
/// The leader checks it.
pub const APPLICATIONS_BYTES_MAX: usize = 64 << 20;

/// An application. The names of its services and jobs are local to the project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApplicationRecord {
    /// Name of the application, qualified by its project.
    pub name: String,
    /// Index of the log entry that changed it last.
    pub revision: u64,
    /// Its services and jobs, by name. The id distinguishes a removed service from a later one with
    /// the same name.
    pub members: BTreeMap<String, ServiceId>,
    /// The kept releases, oldest first. There is at least one.
    pub releases: Vec<Arc<Release>>,
    /// The previous state of each member that the release in progress has changed. Changes by
    /// unfinished releases that it superseded are included. `None` marks a member that one of those
    /// releases created.
    pub before: BTreeMap<String, Option<Before>>,
    /// Highest release number that may have been used before a restore from a backup; 0 if there
    /// was no restore.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lost_up_to: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // Serde passes a reference.
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The state of a service or job before a release changed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Before {
    /// The declaration that ran.
    pub spec: Arc<Spec>,
    /// The previous number of replicas, if the release has changed that number.
    pub replicas: Option<u32>,
    /// Whether an operator had stopped the service.
    pub was_stopped: bool,
}

/// A release of an application. It has its own copy of each declaration, so it outlives a service's
/// versions and the service itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// Number of the release, starting at 1.
    pub number: u64,
    /// Whether the release is rolling out, or how it has ended.
    pub state: ReleaseState,
    /// Message and commit of the release.
    pub note: VersionNote,
    /// Name of the token that created the release.
    pub owner: String,
    /// Time at which the release began.
    pub at_ms: UnixMs,
    /// Time at which the release ended.
    pub ended_ms: Option<UnixMs>,
    /// For a rollback: the release that first had these declarations.
    pub rollback_of: Option<u64>,
    /// Its services and jobs, in dependency order.
    pub parts: Vec<Part>,
    /// Members that are removed once the release has succeeded.
    pub prune: Vec<String>,
}

/// A service or job of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// Name of the service or job, within the project.
    pub name: String,
    /// The declaration.
    pub spec: Arc<Spec>,
    /// Replicas that were declared, if any.
    pub replicas: Option<u32>,
    /// The version that the release assigned. A restart or a changed secret gives the same spec a
    /// new version.
    pub version: u64,
    /// For a job without a schedule: its newest run at the time of the release.
    pub run: Option<u64>,
    /// Whether the release changed this part. Only a changed service can fail the release.
    pub is_changed: bool,
    /// Whether the release created this part.
    pub is_new: bool,
}

/// State of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReleaseState {
    /// Some of its services have yet to roll out.
    Rolling,
    /// All services have rolled out.
    Succeeded,
    /// A service has failed.
    Failed(Failure),
    /// Another release started before this one ended.
    Superseded,
}

/// Why a release failed, and what followed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failure {
    /// The service that failed.
    pub service: String,
    /// Human-readable reason for the failure.
    pub why: String,
    /// The release that the services were rolled back to; none if none had succeeded.
    pub returned_to: Option<u64>,
    /// The members that were not rolled back, each with the reason.
    pub stayed: BTreeMap<String, String>,
}

impl Failure {
    /// Describe why the release failed, and which members were not rolled back.
    pub fn reason(&self) -> String {
        let stayed =
            self.stayed.iter().map(|(name, reason)| format!("{name} did not return: {reason}"));
        std::iter::once(self.why.clone()).chain(stayed).collect::<Vec<_>>().join("; ")
    }
}

impl Release {
    /// Return the part with this name.
    pub fn part(&self, name: &str) -> Option<&Part> {
        self.parts.iter().find(|part| part.name == name)
    }

    /// Whether a rollback between the two releases would change nothing. Rollbacks ignore jobs
    /// without a schedule.
    fn is_equivalent_to(&self, other: &Self) -> bool {
        let covers = |release: &Self, other: &Self| {
            release.parts.iter().filter(|part| !part.spec.runs_once()).all(|part| {
                let counterpart = other.part(&part.name);
                counterpart.is_some_and(|counterpart| {
                    (&counterpart.spec, counterpart.replicas) == (&part.spec, part.replicas)
                })
            })
        };
        covers(self, other) && covers(other, self)
    }
}

impl ApplicationRecord {
    /// Return the newest release.
    pub fn newest(&self) -> Option<&Release> {
        self.releases.last().map(Arc::as_ref)
    }

    /// Return a kept release.
    pub fn release(&self, number: u64) -> Option<&Release> {
        self.releases.iter().map(Arc::as_ref).find(|release| release.number == number)
    }

    /// Return the releases that have succeeded, newest first.
    pub fn successes(&self) -> impl Iterator<Item = &Release> {
        let all = self.releases.iter().rev().map(Arc::as_ref);
        all.filter(|release| release.state == ReleaseState::Succeeded)
    }

    /// Return the newest release that has succeeded.
    pub fn current(&self) -> Option<&Release> {
        self.successes().next()
    }

    /// Return the release whose declarations the members should have.
    pub fn in_force(&self) -> Option<&Release> {
        self.open().or_else(|| self.current())
    }

    /// Return the release that may still succeed. A failed release that was not rolled back
    /// succeeds if its services recover.
    pub fn open(&self) -> Option<&Release> {
        self.newest().filter(|release| match &release.state {
            ReleaseState::Rolling => true,
            ReleaseState::Failed(failure) => failure.returned_to.is_none(),
            ReleaseState::Succeeded | ReleaseState::Superseded => false,
        })
    }

    /// Whether this member was rolled back because another member failed the newest release.
    pub fn has_rolled_back(&self, member: &ServiceRecord) -> bool {
        let name = local_name(&member.name);
        self.newest().is_some_and(|release| {
            matches!(&release.state, ReleaseState::Failed(failure) if failure.service != name)
                && release.part(name).is_some_and(|part| part.version == member.rollout.to)
        })
    }

    /// Return the newest successful release that differs from the current release and is older than
    /// it. If the current release is a rollback, the result must be older than the release that was
    /// rolled back to.
    fn former(&self) -> Option<&Release> {
        let current = self.current()?;
        let origin = |release: &Release| release.rollback_of.unwrap_or(release.number);
        self.successes()
            .find(|release| release.number < origin(current) && !release.is_equivalent_to(current))
    }

    /// Return the target of a rollback: release `to` if given, or else the previous release.
    /// Repeated rollbacks go further back, and never forward.
    ///
    /// # Errors
    /// A human-readable reason why there is no such release.
    pub fn rollback_target(&self, to: Option<u64>) -> Result<&Release, String> {
        let name = local_name(&self.name);
        let (Some(newest), Some(current)) = (self.newest(), self.current()) else {
            return Err(format!("no release of {name} has succeeded: apply files that work"));
        };
        let (target, reason) = match (to, &newest.state) {
            (Some(to), _) => (
                self.successes().find(|release| release.number == to),
                format!("release {to} of {name} did not succeed, or is not kept"),
            ),
            (None, ReleaseState::Rolling) => return Ok(current),
            // The caller wants to undo the failed release, which means returning to the current
            // one. Going further back would discard a release that works.
            (None, ReleaseState::Failed(failure)) => (
                (!failure.stayed.is_empty()).then_some(current),
                format!(
                    "release {} failed, and {name} has returned to release {} already",
                    newest.number, current.number
                ),
            ),
            (None, _) => (
                self.former(),
                format!("{name} has no earlier release that differs from {}", current.number),
            ),
        };
        target.ok_or_else(|| {
            let numbers: Vec<String> =
                self.successes().map(|release| release.number.to_string()).collect();
            format!("{reason}; `--to` takes {}", numbers.join(", "))
        })
    }

    /// Return the hash and the size of the artifacts that a manual or automatic rollback may need,
    /// each with its member's name.
    pub fn stored_artifacts(&self) -> impl Iterator<Item = (&str, (&str, u64))> {
        let parts = self.successes().flat_map(|release| &release.parts);
        let released = parts.map(|part| (&part.name, &part.spec));
        let before = self
            .before
            .iter()
            .filter_map(|(name, previous)| Some((name, &previous.as_ref()?.spec)));
        let specs = released.chain(before).filter(|(_, spec)| !spec.runs_once());
        specs
            .flat_map(|(name, spec)| spec.stored_artifacts().map(move |file| (name.as_str(), file)))
    }

    /// End the newest release.
    pub(crate) fn end(&mut self, state: ReleaseState, at_ms: UnixMs) {
        if let Some(release) = self.releases.last_mut().map(Arc::make_mut) {
            release.state = state;
            release.ended_ms = Some(at_ms);
        }
    }

    /// Add a release. At the limit, drop the oldest release that is not the target of a manual or
    /// automatic rollback.
    pub(crate) fn add(&mut self, release: Release) {
        if self.newest().is_some_and(|newest| newest.state == ReleaseState::Rolling) {
            self.end(ReleaseState::Superseded, release.at_ms);
        }
        let needed =
            [self.current(), self.former()].map(|release| release.map(|release| release.number));
        let droppable =
            self.releases.iter().position(|release| !needed.contains(&Some(release.number)));
        if let Some(index) = droppable.filter(|_| self.releases.len() >= RELEASES_KEPT) {
            self.releases.remove(index);
        }
        self.releases.push(Arc::new(release));
    }
}
