//! Keeps a slow apply from overwriting a change that was submitted after it.
//!
//! An apply may wait minutes for a registry or an upload before it reaches the leader. The request
//! says how long ago it was submitted. From that the leader computes the submission time on its own
//! monotonic clock, and compares it with the submission times of the changes that it has accepted.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use zlayer_core::command::Refusal;
use zlayer_core::events::record::{EventClass, EventKind};
use zlayer_core::job::JobVerb;
use zlayer_core::names::qualified::sibling;
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::{EventsQuery, State};
use zlayer_core::time::{MonoMs, UnixMs};

/// Maximum number of accepted changes that a leader remembers. It looks up earlier changes in the
/// event log.
const REMEMBERED_MAX: usize = 10_000;

/// The apply that a request belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Submission {
    /// A random number that all requests of one apply share.
    pub id: u64,
    /// Milliseconds from the start of the apply until this request was sent.
    pub age_ms: u64,
}

/// A request, and when it reached the leader.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// The leader's monotonic time when the request arrived.
    pub at: MonoMs,
    /// `None` for a request that is not an apply, or comes from an earlier release. Such a request
    /// counts as submitted on arrival, and is never rejected.
    pub submission: Option<Submission>,
}

impl Arrival {
    /// Return the time of submission, which is negative if that was before the leader's clock
    /// began.
    fn submitted_ms(self) -> i128 {
        i128::from(self.at.0) - i128::from(self.submission.map_or(0, |apply| apply.age_ms))
    }
}

/// The object that a change affects, by qualified name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// The declaration of a service or job, and whether it exists and runs.
    Service(String),
    /// The number of replicas of a service.
    Replicas(String),
    /// The releases of an application.
    Application(String),
}

/// The objects (see `Subject`) that one request sets.
#[derive(Debug, Default)]
pub struct Effects {
    /// Each object that the request sets, and whether the request changes its value.
    subjects: BTreeMap<Subject, bool>,
    /// Name of the action, for a refusal's message.
    action: &'static str,
}

impl Effects {
    /// Return the effects of a verb that leads from `before` to `after`; they are empty if a late
    /// apply could not undo the verb.
    pub fn of_service(
        verb: &ServiceVerb,
        before: Option<&ServiceRecord>,
        after: &ServiceRecord,
    ) -> Self {
        let name = after.name.clone();
        let mut effects = Self::default();
        let (subject, action) = match verb {
            ServiceVerb::Apply { replicas, .. } => {
                effects.declare(before, after, replicas.is_some());
                return Self { action: "apply", ..effects };
            }
            ServiceVerb::Scale { .. } | ServiceVerb::ScaleBy { .. } => {
                (Subject::Replicas(name), "scale")
            }
            ServiceVerb::Stop => (Subject::Service(name), "stop"),
            ServiceVerb::Pause => (Subject::Service(name), "pause"),
            ServiceVerb::RollBack { .. } => (Subject::Service(name), "rollback"),
            ServiceVerb::Remove | ServiceVerb::Job(JobVerb::Remove) => {
                (Subject::Service(name), "removal")
            }
            ServiceVerb::Restart
            | ServiceVerb::Start
            | ServiceVerb::Resume
            | ServiceVerb::Rebalance { .. }
            | ServiceVerb::Job(_) => return effects,
        };
        Self { subjects: [(subject, true)].into(), action }
    }

    /// Return the effects of an application's release, rollback or removal, by the states before
    /// and after it.
    pub fn of_application(before: &State, after: &State, name: &str) -> Self {
        let subjects = [(Subject::Application(name.to_owned()), true)].into();
        let mut effects = Self { subjects, action: "removal" };
        let Some(release) = after.application(name).and_then(|app| app.newest()) else {
            let members = before.application(name).into_iter().flat_map(|app| before.members(app));
            effects
                .subjects
                .extend(members.map(|gone| (Subject::Service(gone.name.clone()), true)));
            return effects;
        };
        effects.action = if release.rollback_of.is_some() { "rollback" } else { "release" };
        for part in &release.parts {
            if let Some(member) = after.service(&sibling(name, &part.name)) {
                let known = before.service(&member.name).map(AsRef::as_ref);
                effects.declare(known, member, part.replicas.is_some());
            }
        }
        let pruned = release.prune.iter().map(|member| Subject::Service(sibling(name, member)));
        effects.subjects.extend(pruned.map(|subject| (subject, true)));
        effects
    }

    fn declare(
        &mut self,
        before: Option<&ServiceRecord>,
        after: &ServiceRecord,
        sets_replicas: bool,
    ) {
        let outline = |service: &ServiceRecord| (service.declared(), service.intent);
        let differs = before.is_none_or(|before| outline(before) != outline(after));
        self.subjects.insert(Subject::Service(after.name.clone()), differs);
        if sets_replicas {
            let differs = before.is_none_or(|before| before.wanted != after.wanted);
            self.subjects.insert(Subject::Replicas(after.name.clone()), differs);
        }
    }

    fn changes(&self, subject: &Subject) -> bool {
        self.subjects.get(subject) == Some(&true)
    }
}

#[derive(Debug)]
struct Accepted {
    subject: Subject,
    action: &'static str,
    arrival: Arrival,
    decided_at: MonoMs,
}

/// The changes that one leadership has accepted.
#[derive(Debug)]
pub struct SubmissionOrder {
    /// The accepted changes, the oldest first.
    accepted: VecDeque<Accepted>,
    /// The time since which `accepted` has every change.
    complete_since: MonoMs,
}

impl SubmissionOrder {
    /// Start an empty history for a new leader.
    pub fn new(now: MonoMs) -> Self {
        Self { accepted: VecDeque::new(), complete_since: now }
    }

    /// Check that a request overwrites nothing that was submitted after it. `now` is the current
    /// monotonic time and cluster time.
    ///
    /// # Errors
    /// [`Refusal::Superseded`].
    pub fn check(
        &self,
        state: &State,
        effects: &Effects,
        arrival: Arrival,
        now: (MonoMs, UnixMs),
    ) -> Result<(), Refusal> {
        let Some(Submission { id, .. }) = arrival.submission else { return Ok(()) };
        let submitted_ms = arrival.submitted_ms();
        let mut meanwhile = (self.accepted.iter().rev())
            .take_while(|change| i128::from(change.decided_at.0) > submitted_ms);
        let later = meanwhile.find(|change| {
            change.arrival.submitted_ms() > submitted_ms
                && change.arrival.submission.is_none_or(|other| other.id != id)
                && effects.changes(&change.subject)
        });
        if let Some(later) = later {
            return Err(superseded(&later.subject, later.action));
        }
        let complete_since_ms = i128::from(self.complete_since.0);
        if submitted_ms >= complete_since_ms {
            return Ok(());
        }
        let cluster_time = |ms: i128| i128::from(now.1.0) - (i128::from(now.0.0) - ms);
        let unknown = cluster_time(submitted_ms) + 1..=cluster_time(complete_since_ms);
        changed_during(state, effects, &unknown)
            .map_or(Ok(()), |subject| Err(superseded(&subject, "change")))
    }

    /// Record an accepted request. A request that changed nothing also counts, since it confirms
    /// the current declaration.
    pub fn record(&mut self, effects: Effects, arrival: Arrival, now: MonoMs) {
        // Keep `accepted` sorted by time, which `check` relies on. `now` may be out of order,
        // because callers read the clock before they wait for their turn.
        let decided_at = self.accepted.back().map_or(now, |last| now.max(last.decided_at));
        for subject in effects.subjects.into_keys() {
            self.accepted.push_back(Accepted {
                subject,
                action: effects.action,
                arrival,
                decided_at,
            });
        }
        let surplus = self.accepted.len().saturating_sub(REMEMBERED_MAX);
        if let Some(forgotten) = self.accepted.drain(..surplus).next_back() {
            self.complete_since = forgotten.decided_at;
        }
    }
}

/// Return an object that `effects` would change, and that the log has already changed at a cluster
/// time within `times`.
///
/// The log does not record when a change was submitted, so every such change counts as submitted
/// after the request.
fn changed_during(
    state: &State,
    effects: &Effects,
    times: &RangeInclusive<i128>,
) -> Option<Subject> {
    let is_within = |at: UnixMs| times.contains(&i128::from(at.0));
    let query = EventsQuery { classes: vec![EventClass::Audit], ..EventsQuery::all() };
    let mut events = state.events(&query).events;
    events.retain(|event| event.kind == EventKind::ServiceChanged && is_within(event.at_ms));
    let has_changed = |subject: &&Subject| match subject {
        Subject::Application(name) => (state.application(name).and_then(|app| app.newest()))
            .is_some_and(|release| is_within(release.at_ms)),
        Subject::Service(name) | Subject::Replicas(name) => {
            // In mode `static`, a version reaches the other nodes without its event.
            let newest = state.service(name).and_then(|known| known.versions.values().next_back());
            newest.is_some_and(|version| is_within(version.at_ms))
                || events.iter().any(|event| event.service == *name)
        }
    };
    effects.subjects.keys().filter(|subject| effects.changes(subject)).find(has_changed).cloned()
}

fn superseded(subject: &Subject, action: &str) -> Refusal {
    let (Subject::Service(name) | Subject::Replicas(name) | Subject::Application(name)) = subject;
    Refusal::Superseded { name: name.clone(), action: action.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zlayer_core::command::{Command, Entry};
    use zlayer_core::service::{Run, ServiceStep, Spec};

    /// The leader's cluster time is this far ahead of its monotonic time.
    const EPOCH_MS: u64 = 1_000_000;

    fn arrival(at_ms: u64, id: u64, age_ms: u64) -> Arrival {
        Arrival { at: MonoMs(at_ms), submission: Some(Submission { id, age_ms }) }
    }

    fn setting(name: &str, differs: bool) -> Effects {
        Effects { subjects: [(Subject::Service(name.into()), differs)].into(), action: "apply" }
    }

    fn accepts(
        order: &SubmissionOrder,
        state: &State,
        effects: &Effects,
        arrival: Arrival,
    ) -> bool {
        order.check(state, effects, arrival, (arrival.at, UnixMs(EPOCH_MS + arrival.at.0))).is_ok()
    }

    #[test]
    fn the_later_submission_wins_whichever_arrives_first() {
        let mut order = SubmissionOrder::new(MonoMs(0));
        let state = State::new("zl-test".into());
        order.record(setting("web", true), arrival(500, 1, 300), MonoMs(500));
        for (case, effects, arrival, is_accepted) in [
            ("submitted before it", setting("web", true), arrival(900, 2, 701), false),
            ("submitted while it was in flight", setting("web", true), arrival(900, 2, 600), true),
            (
                "submitted before the clock began",
                setting("web", true),
                arrival(900, 2, 5_000),
                false,
            ),
            ("another request of the same apply", setting("web", true), arrival(900, 1, 701), true),
            ("another service", setting("db", true), arrival(900, 2, 701), true),
            ("the same declaration", setting("web", false), arrival(900, 2, 701), true),
            ("no apply", setting("web", true), Arrival { at: MonoMs(100), submission: None }, true),
        ] {
            assert_eq!(accepts(&order, &state, &effects, arrival), is_accepted, "{case}");
        }
    }

    #[test]
    fn a_change_that_the_leader_does_not_remember_is_found_in_the_log() {
        let mut state = State::new("zl-test".into());
        let spec = Box::new(Spec::new(Run::Exec(vec!["serve".into()])));
        let verb = ServiceVerb::Apply { replicas: Some(0), spec };
        let name = "web".to_owned();
        let step = Box::<ServiceStep>::default();
        let create = Command::ChangeService { name, if_revision: 0, verb: Some(verb), step };
        for (index, command) in (1..).zip([Command::RaiseFeatureLevel { to: 9 }, create]) {
            state.apply(index, &Entry { stamp_ms: UnixMs(EPOCH_MS + 500), command });
        }

        let elected_later = SubmissionOrder::new(MonoMs(600));
        let mut forgetful = SubmissionOrder::new(MonoMs(0));
        forgetful.record(setting("web", true), arrival(500, 1, 0), MonoMs(500));
        for _ in 0..REMEMBERED_MAX {
            forgetful.record(setting("db", true), arrival(600, 2, 0), MonoMs(600));
        }
        assert_eq!(forgetful.accepted.len(), REMEMBERED_MAX);
        for order in [elected_later, forgetful] {
            assert!(!accepts(&order, &state, &setting("web", true), arrival(900, 3, 450)));
            assert!(accepts(&order, &state, &setting("web", true), arrival(900, 3, 350)));
            assert!(accepts(&order, &state, &setting("mail", true), arrival(900, 3, 450)));
        }
    }
}
