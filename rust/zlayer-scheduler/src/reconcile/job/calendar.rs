//! Keeps a scheduled run from replacing the runs of other owners.

use zlayer_core::job::JobStep;
use zlayer_core::names::qualified::{DEFAULT, project_of};
use zlayer_core::schedule::Overlap;
use zlayer_core::service::ServiceRecord;
use zlayer_core::service::calendar::count_as_missed;

/// Outside the project `default`, keep a scheduled run from replacing the runs of other owners. If
/// the feature level cannot express that yet, the scheduled run is skipped.
pub(super) fn spare_runs_of_other_owners(
    service: &ServiceRecord,
    has_owners_level: bool,
    step: &mut JobStep,
) {
    let schedule = service.job_spec().and_then(|spec| spec.schedule.as_ref());
    if let Some(firing) = step.firing.as_mut().filter(|firing| firing.instant.is_some())
        && schedule.is_some_and(|schedule| schedule.overlap == Overlap::Replace)
        && project_of(&service.name) != DEFAULT
        && service.runs_of_others().next().is_some()
    {
        step.spares_others = has_owners_level;
        if !has_owners_level {
            *firing = count_as_missed(*firing);
        }
    }
}
