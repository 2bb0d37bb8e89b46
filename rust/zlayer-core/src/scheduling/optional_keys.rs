//! Keys that a new version gets only if every node knows them, so that an older worker is not skipped for their sake:
//! [`crate::service::Spec::exact_requirements`] and [`crate::job::JobSpec::wait_for_reader`].
//!
//! A version keeps its keys for life, so one that started before an upgrade also starts after it.

use super::decision::ServiceRequest;
use crate::level_range::{FeatureLevel, UNANNOUNCED_WORKER};
use crate::record::{Liveness, NodeRecord};
use crate::service::ServiceVerb;
use crate::state::State;

/// Level that brought these keys.
const LEVEL: FeatureLevel = 5;

/// Return the request with these keys decided in the spec that it applies, if any.
pub(super) fn decided(state: &State, mut request: ServiceRequest) -> ServiceRequest {
    let ServiceVerb::Apply { spec, .. } = &mut request.verb else { return request };
    let are_all_new = || state.feature_level() >= LEVEL && !state.nodes().any(is_old);
    if let Some(job) = &mut spec.job {
        job.wait_for_reader = job.wait_for_reader && are_all_new();
    }
    let note = spec.note.take();
    if spec.installs_packages() {
        let known = state.service(&request.name);
        let current = known.and_then(|known| known.spec(known.declared()).ok());
        spec.exact_requirements = current.is_some_and(|current| current.exact_requirements);
        // As it is stored. An unchanged file must not become a new version.
        spec.complete_job();
        if current != Some(&**spec) {
            spec.exact_requirements |= are_all_new();
        }
    }
    // A commit alone is no reason to refuse a version. Workers never get it, but in mode `static` all nodes do.
    let is_readable =
        || state.feature_level() >= LEVEL && state.lineages().is_empty() || are_all_new();
    spec.note = note.filter(|note| !note.message.is_empty() || is_readable());
    request
}

/// Whether a node runs processes, and would be skipped for a version with these keys.
fn is_old(node: &NodeRecord) -> bool {
    matches!(node.liveness, Liveness::Ready | Liveness::Suspect)
        && node.inventory.as_ref().is_some_and(|inventory| {
            inventory.attached.is_empty()
                && inventory.feature_level.unwrap_or(UNANNOUNCED_WORKER) < LEVEL
        })
}
