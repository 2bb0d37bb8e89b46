//! Keys that a new version gets only if every node knows them, so that an older worker is not skipped for their sake:
//! [`crate::service::Spec::exact_requirements`] and [`crate::job::JobSpec::wait_for_reader`]. It gets
//! [`crate::job::JobSpec::keep_results_for_ms`] if every server knows that.
//!
//! A version keeps its keys for life, so one that started before an upgrade also starts after it.

use super::decision::ServiceRequest;
use crate::job::RESULTS_LEVEL;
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
        job.keep_results_for_ms.take_if(|_| !keeps_results(state));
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

impl ServiceRequest {
    /// Leave out the optional keys of a job that a leader of this level does not know: it would refuse the whole request.
    pub fn suit_leader(&mut self, level: FeatureLevel) {
        if let ServiceVerb::Apply { spec, .. } = &mut self.verb
            && let Some(job) = &mut spec.job
        {
            job.wait_for_reader &= level >= LEVEL;
            job.keep_results_for_ms.take_if(|_| level < RESULTS_LEVEL);
        }
    }
}

/// Whether all that hold the records of jobs read their results. In mode `static`, each node has a level of its own.
pub(super) fn keeps_results(state: &State) -> bool {
    let is_behind = |node: &NodeRecord| {
        node.inventory.as_ref().is_some_and(|known| known.feature_level < Some(RESULTS_LEVEL))
    };
    state.feature_level() >= RESULTS_LEVEL
        && (state.lineages().is_empty() || !state.nodes().any(is_behind))
}

/// Whether a node runs processes, and would be skipped for a version with these keys.
fn is_old(node: &NodeRecord) -> bool {
    matches!(node.liveness, Liveness::Ready | Liveness::Suspect)
        && node.inventory.as_ref().is_some_and(|inventory| {
            inventory.attached.is_empty()
                && inventory.feature_level.unwrap_or(UNANNOUNCED_WORKER) < LEVEL
        })
}
