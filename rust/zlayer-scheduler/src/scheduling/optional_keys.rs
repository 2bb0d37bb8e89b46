//! Sets optional keys of a new version only if the whole cluster supports them, so that no older
//! worker is skipped because of them.
//!
//! [`zlayer_core::service::Spec::exact_requirements`],
//! [`zlayer_core::service::Spec::reachable_route`], [`zlayer_core::service::Spec::strict`] and
//! [`zlayer_core::job::JobSpec::wait_for_reader`] need support from every node.
//!
//! A version's keys never change, so a version that started before an upgrade also starts after it.

use zlayer_core::feature_level::spec_levels::STRICT_LEVEL;
use zlayer_core::level_range::{FeatureLevel, UNANNOUNCED_WORKER};
use zlayer_core::record::Liveness;
use zlayer_core::resources::Affinity;
use zlayer_core::service::{Run, ServiceVerb};
use zlayer_core::state::State;

use super::decision::ServiceRequest;

/// Level of the workers that support `exact_requirements` and `wait_for_reader`.
const LEVEL: FeatureLevel = 5;

/// Level of the workers that support `reachable_route`.
const REACHABLE_LEVEL: FeatureLevel = 6;

/// Set the optional keys in the spec that a request applies, if any.
pub(super) fn resolve(state: &State, mut request: ServiceRequest) -> ServiceRequest {
    let ServiceVerb::Apply { spec, .. } = &mut request.verb else { return request };
    let are_all_new = || !has_old_worker(state, LEVEL);
    if let Some(job) = &mut spec.job {
        job.wait_for_reader = job.wait_for_reader && are_all_new();
    }
    let mut note = spec.note.take();
    if let Some(note) = &mut note {
        note.accept_volumes.clear();
    }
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
    let is_affected = spec.has_references_or_limits() || spec.installs_packages();
    let can_be_strict = is_affected && running != Some(&**spec);
    spec.strict |= can_be_strict && current.is_some_and(|current| current.strict);
    let is_auto = spec.place.affinity == Affinity::Auto && spec.is_job();
    if is_auto && current.is_none_or(|current| current.place.affinity != Affinity::Auto) {
        spec.place.affinity = Affinity::Spread;
    }
    if current != Some(&**spec) {
        spec.exact_requirements |= spec.installs_packages() && are_all_new();
        spec.reachable_route |= is_new_route && !has_old_worker(state, REACHABLE_LEVEL);
        spec.strict |= can_be_strict
            && state.all_nodes_support(STRICT_LEVEL)
            && !has_old_node(state, STRICT_LEVEL, spec.run == Run::Attached);
        if is_auto {
            let is_possible = spec.place.over.is_empty();
            spec.place.affinity = if is_possible { Affinity::Auto } else { Affinity::Spread };
        }
    }
    if let Some(job) = &mut spec.job {
        job.only = only;
    }
    spec.note = note;
    request
}

/// Whether a node runs processes, and would be skipped for a version with keys of this level.
fn has_old_worker(state: &State, level: FeatureLevel) -> bool {
    has_old_node(state, level, false)
}

/// Like [`has_old_worker`]. With `is_attached`, it concerns the nodes that run attached services.
fn has_old_node(state: &State, level: FeatureLevel, is_attached: bool) -> bool {
    state.nodes().any(|node| {
        matches!(node.liveness, Liveness::Ready | Liveness::Suspect)
            && node.inventory.as_ref().is_some_and(|inventory| {
                inventory.attached.is_empty() != is_attached
                    && inventory.feature_level.unwrap_or(UNANNOUNCED_WORKER) < level
            })
    })
}
