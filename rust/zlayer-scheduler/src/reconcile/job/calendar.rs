//! Keeps a scheduled run from replacing the runs of other owners.

use zlayer_core::job::Firing;
use zlayer_core::names::qualified::{DEFAULT, project_of};
use zlayer_core::schedule::Overlap;
use zlayer_core::service::ServiceRecord;

/// Whether a scheduled run must leave the runs of other owners alone, as it must outside the project
/// `default`.
pub(super) fn spares_other_owners(service: &ServiceRecord, firing: Firing) -> bool {
    let schedule = service.job_spec().and_then(|spec| spec.schedule.as_ref());
    firing.instant.is_some()
        && schedule.is_some_and(|schedule| schedule.overlap == Overlap::Replace)
        && project_of(&service.name) != DEFAULT
        && service.runs_of_others().next().is_some()
}
