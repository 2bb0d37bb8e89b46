//! Running totals over all secrets, so that storing a secret does not scan the others.

use std::collections::BTreeSet;

use super::secret_references::SecretReferences;
use crate::record::secret::SecretRecord;

/// Totals that are derived from the secrets and from the services that refer to them.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct SecretTotals {
    /// Count and total bytes: first of ordinary secrets, then of job secrets.
    used: [(usize, usize); 2],
    /// Names of the job secrets that no job refers to.
    pub(super) unclaimed: BTreeSet<String>,
}

/// Return the bytes of all kept values of a secret.
pub(super) fn sealed_bytes(secret: &SecretRecord) -> usize {
    secret.values().map(|value| value.sealed.0.len()).sum()
}

impl SecretTotals {
    pub(super) fn from_secrets<'a>(
        secrets: impl Iterator<Item = &'a SecretRecord>,
        references: &SecretReferences,
    ) -> Self {
        let mut totals = Self::default();
        for secret in secrets {
            totals.add(secret, references);
        }
        totals
    }

    /// Return `(count, bytes)` of the secrets that belong to jobs if `for_job` is set, and of all
    /// other secrets if not.
    pub(super) fn count_and_bytes(&self, for_job: bool) -> (usize, usize) {
        self.used[usize::from(for_job)]
    }

    pub(super) fn add(&mut self, secret: &SecretRecord, references: &SecretReferences) {
        let (count, bytes) = &mut self.used[usize::from(secret.value.for_job)];
        *count += 1;
        *bytes += sealed_bytes(secret);
        self.update_unclaimed(secret, references);
    }

    pub(super) fn remove(&mut self, secret: &SecretRecord) {
        let (count, bytes) = &mut self.used[usize::from(secret.value.for_job)];
        *count -= 1;
        *bytes -= sealed_bytes(secret);
        self.unclaimed.remove(&secret.name);
    }

    /// Update `unclaimed` after the references to a secret have changed.
    pub(super) fn update_unclaimed(
        &mut self,
        secret: &SecretRecord,
        references: &SecretReferences,
    ) {
        if secret.value.for_job && !references.contains(&secret.name) {
            self.unclaimed.insert(secret.name.clone());
        } else {
            self.unclaimed.remove(&secret.name);
        }
    }
}
