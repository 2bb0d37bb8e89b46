//! The quota of bytes that the declarations of all services share.
//!
//! The leader checks the quota before it proposes, so that applying an entry does not depend on it.
//! Changes that are in flight at the same time may exceed it by their own size.

use std::collections::HashMap;
use std::sync::Arc;

use zlayer_core::command::Refusal;
use zlayer_core::feature_level::MIN_RUNNING;
use zlayer_core::project::project_of;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::{SERVICES_BYTES_MAX, SharedStore};

/// One leader's estimate of the size of all declarations.
#[derive(Debug)]
pub(super) struct ServiceQuota {
    limit: usize,
    /// An upper bound: the last count, plus all growth admitted since. `None` before the first
    /// count.
    at_most: Option<usize>,
    /// Revision and bytes of each service at the last count.
    counted: HashMap<ServiceId, (u64, usize)>,
}

impl Default for ServiceQuota {
    fn default() -> Self {
        Self { limit: SERVICES_BYTES_MAX, at_most: None, counted: HashMap::new() }
    }
}

impl ServiceQuota {
    /// Admit the change of a service from `before` to `after`. A change that adds nothing, such as
    /// a rollback, is always admitted. `all` returns the services of the control state, and is
    /// called only if the estimate exceeds the limit.
    ///
    /// # Errors
    /// [`Refusal::LimitReached`].
    pub(super) fn admit(
        &mut self,
        before: Option<&ServiceRecord>,
        after: &ServiceRecord,
        all: impl FnOnce() -> Vec<Arc<ServiceRecord>>,
    ) -> Result<(), Refusal> {
        if before.is_some_and(|before| before.newest() == after.newest()) {
            return Ok(());
        }
        let growth = bytes(after).saturating_sub(before.map_or(0, bytes));
        if growth == 0 {
            return Ok(());
        }
        if let Some(at_most) = self.at_most.filter(|at_most| at_most + growth <= self.limit) {
            self.at_most = Some(at_most + growth);
            return Ok(());
        }
        let services = all();
        let used = self.count(&services);
        let in_project =
            services.iter().filter(|service| project_of(&service.name) == project_of(&after.name));
        let held =
            in_project.filter_map(|service| self.counted.get(&service.id)).map(|(_, bytes)| *bytes);
        let what = "bytes of all services with their kept versions";
        // Only the leader checks this quota, so the reserve for other projects applies at any
        // feature level.
        let admitted =
            SharedStore { what, limit: self.limit, used }.admit(MIN_RUNNING, growth, held);
        self.at_most = Some(if admitted.is_ok() { used + growth } else { used });
        admitted
    }

    /// Discard the estimate, because services have changed without passing [`ServiceQuota::admit`].
    pub(super) fn forget(&mut self) {
        self.at_most = None;
    }

    fn count(&mut self, services: &[Arc<ServiceRecord>]) -> usize {
        let sizes = services.iter().map(|service| {
            let cached =
                self.counted.get(&service.id).filter(|cached| cached.0 == service.revision);
            (service.id, cached.copied().unwrap_or_else(|| (service.revision, bytes(service))))
        });
        self.counted = sizes.collect();
        self.counted.values().map(|(_, bytes)| bytes).sum()
    }
}

/// Return the size of a service's retained declarations, as JSON.
fn bytes(service: &ServiceRecord) -> usize {
    let specs = service.versions.values().map(|version| serde_json::to_vec(&version.spec));
    specs.map(|json| json.map_or(0, |json| json.len())).sum()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use zlayer_core::service::{Run, ServiceVerb, Spec, VersionRecord};
    use zlayer_core::time::UnixMs;

    use super::*;

    fn service(id: ServiceId) -> Arc<ServiceRecord> {
        let spec = Spec::new(Run::Exec(vec!["x".repeat(10_000)]));
        let version = VersionRecord::new(spec, UnixMs(0), "");
        Arc::new(ServiceRecord::new(id, "web", 1, version).unwrap())
    }

    #[test]
    fn another_project_has_room_when_one_has_reached_the_limit() {
        let all: Vec<_> = (1..=10).map(service).collect();
        let mut quota = ServiceQuota { limit: 10 * bytes(&all[0]), ..ServiceQuota::default() };
        assert!(quota.admit(None, &service(11), || all.clone()).is_err());
        let other = ServiceRecord { name: "lab..web".into(), ..ServiceRecord::clone(&service(11)) };
        assert_eq!(quota.admit(None, &other, || all.clone()), Ok(()));
    }

    #[test]
    fn growth_is_refused_at_the_limit_until_a_service_is_removed() {
        let limit = 3 * bytes(&service(1));
        let mut quota = ServiceQuota { limit, ..ServiceQuota::default() };
        let mut all = Vec::new();
        for id in 1..=3 {
            assert_eq!(quota.admit(None, &service(id), || all.clone()), Ok(()));
            all.push(service(id));
        }
        let refused = quota.admit(None, &service(4), || all.clone());
        assert!(matches!(refused, Err(Refusal::LimitReached { .. })));
        for (verb, is_admitted) in [(ServiceVerb::Restart, false), (ServiceVerb::Stop, true)] {
            let mut changed = ServiceRecord::clone(&all[0]);
            changed.carry_out(&verb, UnixMs(1), "").unwrap();
            assert_eq!(quota.admit(Some(&all[0]), &changed, || all.clone()).is_ok(), is_admitted);
        }
        all.pop();
        assert_eq!(quota.admit(None, &service(4), || all.clone()), Ok(()));
    }
}
