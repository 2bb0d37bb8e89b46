//! Decides by which rules the packages of a new version are installed: see [`crate::service::Spec::exact_requirements`].
//!
//! A version keeps its rules for life, so one that started before an upgrade also starts after it.

use super::decision::ServiceRequest;
use crate::level_range::{FeatureLevel, UNANNOUNCED_WORKER};
use crate::record::{Liveness, NodeRecord};
use crate::service::ServiceVerb;
use crate::state::State;

/// Level that brought the exact rules.
const LEVEL: FeatureLevel = 5;

/// Return the request with the rules in the spec that it applies, if any.
pub(super) fn decided(state: &State, mut request: ServiceRequest) -> ServiceRequest {
    if let ServiceVerb::Apply { spec, .. } = &mut request.verb
        && spec.installs_packages()
    {
        let known = state.service(&request.name);
        let current = known.and_then(|known| known.spec(known.rollout.target()).ok());
        spec.exact_requirements = current.is_some_and(|current| current.exact_requirements);
        // As it is stored. An unchanged file must not become a new version.
        spec.complete_job();
        if current != Some(&**spec) {
            spec.exact_requirements |= state.feature_level() >= LEVEL && !state.nodes().any(is_old);
        }
    }
    request
}

/// Whether a node runs processes, and would be skipped for a version with the exact rules.
fn is_old(node: &NodeRecord) -> bool {
    matches!(node.liveness, Liveness::Ready | Liveness::Suspect)
        && node.inventory.as_ref().is_some_and(|inventory| {
            inventory.attached.is_empty()
                && inventory.feature_level.unwrap_or(UNANNOUNCED_WORKER) < LEVEL
        })
}
