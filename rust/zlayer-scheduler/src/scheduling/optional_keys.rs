//! Sets optional keys of a new version only if the whole cluster supports them, so that no older
//! worker is skipped because of them.
//!
//! [`zlayer_core::service::Spec::exact_requirements`],
//! [`zlayer_core::service::Spec::reachable_route`] and
//! [`zlayer_core::job::JobSpec::wait_for_reader`] need support from every node.
//! [`zlayer_core::job::JobSpec::keep_results_for_ms`] and [`Affinity::Auto`] need support from
//! every server.
//!
//! A version's keys never change, so a version that started before an upgrade also starts after it.

use zlayer_core::application::APPLICATIONS_LEVEL;
use zlayer_core::job::{OWNERS_LEVEL, RESULTS_LEVEL};
use zlayer_core::level_range::{FeatureLevel, UNANNOUNCED_WORKER};
use zlayer_core::record::Liveness;
use zlayer_core::resources::Affinity;
use zlayer_core::service::{ServiceVerb, VersionNote};
use zlayer_core::state::State;

use super::application_request::ApplicationRequest;
use super::decision::ServiceRequest;
use super::submission_order::SUBMISSIONS_LEVEL;

/// Feature level that introduced `exact_requirements` and `wait_for_reader`.
const LEVEL: FeatureLevel = 5;

/// Feature level that introduced `reachable_route`.
const REACHABLE_LEVEL: FeatureLevel = 6;

/// Set the optional keys in the spec that a request applies, if any.
pub(super) fn resolve(state: &State, mut request: ServiceRequest) -> ServiceRequest {
    let ServiceVerb::Apply { spec, .. } = &mut request.verb else { return request };
    let are_all_new = || state.feature_level() >= LEVEL && !has_old_worker(state, LEVEL);
    if let Some(job) = &mut spec.job {
        job.wait_for_reader = job.wait_for_reader && are_all_new();
        job.keep_results_for_ms.take_if(|_| !keeps_results(state));
    }
    let note = spec.note.take();
    let only = spec.take_task_selection();
    let known = state.service(&request.name);
    let current = known.and_then(|known| known.spec(known.declared()).ok());
    // First compare the spec with the keys as they are stored, because an unchanged file must not
    // become a new version.
    spec.fill_job_defaults();
    if spec.installs_packages() {
        spec.exact_requirements = current.is_some_and(|current| current.exact_requirements);
    }
    spec.reachable_route = false;
    // Applying the file of the running version withdraws a failed update, and must not create a new
    // version.
    let running = known.and_then(|known| known.spec(known.rollout.target()).ok());
    let is_new_route = spec.route.is_some() && running != Some(&**spec);
    spec.reachable_route = is_new_route && current.is_some_and(|current| current.reachable_route);
    let is_auto = spec.place.affinity == Affinity::Auto && spec.is_job();
    if is_auto && current.is_none_or(|current| current.place.affinity != Affinity::Auto) {
        spec.place.affinity = Affinity::Spread;
    }
    if current != Some(&**spec) {
        spec.exact_requirements |= spec.installs_packages() && are_all_new();
        spec.reachable_route |= is_new_route
            && state.all_nodes_support(REACHABLE_LEVEL)
            && !has_old_worker(state, REACHABLE_LEVEL);
        if is_auto {
            let is_possible = spec.place.over.is_empty() && keeps_results(state);
            spec.place.affinity = if is_possible { Affinity::Auto } else { Affinity::Spread };
        }
    }
    if let Some(job) = &mut spec.job {
        job.only = only;
    }
    // A note that has only a commit is dropped rather than rejected. Workers never get notes,
    // except in mode `static`.
    let is_readable =
        || state.feature_level() >= LEVEL && state.lineages().is_empty() || are_all_new();
    let note = if keeps_results(state) { note } else { note.and_then(VersionNote::kept) };
    spec.note = note.filter(|note| !note.message.is_empty() || is_readable());
    request
}

impl ApplicationRequest {
    /// Remove the optional keys that a leader of this level does not know, because it would reject
    /// the whole request.
    pub fn downgrade_for_leader(&mut self, level: FeatureLevel) {
        self.submission.take_if(|_| level < SUBMISSIONS_LEVEL);
    }
}

impl ServiceRequest {
    /// Remove the optional keys that a leader of this level does not know, because it would reject
    /// the whole request.
    pub fn downgrade_for_leader(&mut self, level: FeatureLevel) {
        // `is_admin` matters only for work that runs under a token's own account, which an older
        // leader does not support.
        self.is_admin &= level >= OWNERS_LEVEL;
        self.submission.take_if(|_| level < SUBMISSIONS_LEVEL);
        if let ServiceVerb::Apply { spec, .. } = &mut self.verb
            && level < APPLICATIONS_LEVEL
        {
            spec.note = spec.note.take().and_then(VersionNote::kept);
        }
        if let ServiceVerb::Apply { spec, .. } = &mut self.verb
            && let Some(job) = &mut spec.job
        {
            job.wait_for_reader &= level >= LEVEL;
            job.keep_results_for_ms.take_if(|_| level < RESULTS_LEVEL);
            if level < RESULTS_LEVEL && spec.place.affinity == Affinity::Auto {
                spec.place.affinity = Affinity::Spread;
            }
        }
    }
}

/// Whether every node that stores job records can read their results.
pub(super) fn keeps_results(state: &State) -> bool {
    state.all_nodes_support(RESULTS_LEVEL)
}

/// Whether a node runs processes, and would be skipped for a version with keys of this level.
fn has_old_worker(state: &State, level: FeatureLevel) -> bool {
    state.nodes().any(|node| {
        matches!(node.liveness, Liveness::Ready | Liveness::Suspect)
            && node.inventory.as_ref().is_some_and(|inventory| {
                inventory.attached.is_empty()
                    && inventory.feature_level.unwrap_or(UNANNOUNCED_WORKER) < level
            })
    })
}
