//! Reference counts of secrets, so that finding an unused secret does not scan every service.

use std::sync::Arc;

use crate::project::sibling;
use crate::service::ServiceRecord;
use crate::state::shared_map::SharedMap;

/// The number of references to each secret from all retained versions, by qualified name. Derived
/// from the services.
#[derive(Debug, Clone, Default)]
pub(super) struct SecretReferences(SharedMap<String, usize>);

/// Return the qualified secret name of each reference in a service's versions.
pub(super) fn referenced_secrets(service: &ServiceRecord) -> impl Iterator<Item = String> {
    let uses = service.versions.values().flat_map(|version| version.spec.secret_uses());
    uses.map(|used| sibling(&service.name, used.secret))
}

impl SecretReferences {
    pub(super) fn from_services<'a>(
        services: impl Iterator<Item = &'a Arc<ServiceRecord>>,
    ) -> Self {
        let mut references = Self::default();
        for service in services {
            references.replace(None, Some(service));
        }
        references
    }

    /// Whether any kept version names the secret.
    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Update the counts after a service has changed.
    pub(super) fn replace(
        &mut self,
        before: Option<&ServiceRecord>,
        after: Option<&ServiceRecord>,
    ) {
        for name in after.into_iter().flat_map(referenced_secrets) {
            let count = self.0.get(&name).copied().unwrap_or(0);
            self.0.insert(name, count + 1);
        }
        for name in before.into_iter().flat_map(referenced_secrets) {
            match self.0.get_mut(&name) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.0.remove(&name),
            }
        }
    }
}

impl PartialEq for SecretReferences {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().eq(other.0.iter())
    }
}
