//! Running totals over all secrets, so that storing a secret does not scan the others.

use std::collections::BTreeSet;

use super::secret_references::SecretReferences;
use crate::record::secret::SecretRecord;

/// Derived from the secrets, and from the services that name them.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct SecretTotals {
    /// Number and bytes of the ordinary secrets, and of those of jobs.
    used: [(usize, usize); 2],
    /// Names of the secrets of jobs that no job names.
    pub(super) unclaimed: BTreeSet<String>,
}

/// Return the bytes of all kept values of a secret.
pub(super) fn sealed_bytes(secret: &SecretRecord) -> usize {
    secret.values().map(|value| value.sealed.0.len()).sum()
}

impl SecretTotals {
    pub(super) fn of<'a>(
        secrets: impl Iterator<Item = &'a SecretRecord>,
        references: &SecretReferences,
    ) -> Self {
        let mut totals = Self::default();
        for secret in secrets {
            totals.add(secret, references);
        }
        totals
    }

    /// Return the number and the bytes of the secrets of jobs, or of the others.
    pub(super) fn used(&self, for_job: bool) -> (usize, usize) {
        self.used[usize::from(for_job)]
    }

    pub(super) fn add(&mut self, secret: &SecretRecord, references: &SecretReferences) {
        let (count, bytes) = &mut self.used[usize::from(secret.value.for_job)];
        *count += 1;
        *bytes += sealed_bytes(secret);
        self.note_claim(secret, references);
    }

    pub(super) fn remove(&mut self, secret: &SecretRecord) {
        let (count, bytes) = &mut self.used[usize::from(secret.value.for_job)];
        *count -= 1;
        *bytes -= sealed_bytes(secret);
        self.unclaimed.remove(&secret.name);
    }

    /// Follow a change of the services that name a secret.
    pub(super) fn note_claim(&mut self, secret: &SecretRecord, references: &SecretReferences) {
        if secret.value.for_job && !references.contains(&secret.name) {
            self.unclaimed.insert(secret.name.clone());
        } else {
            self.unclaimed.remove(&secret.name);
        }
    }
}
