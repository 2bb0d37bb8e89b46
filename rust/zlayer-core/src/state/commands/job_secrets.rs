//! Removal of secrets that belong to a job: see [`crate::record::secret::SealedSecret::for_job`].

use std::collections::BTreeSet;

use crate::service::ServiceRecord;
use crate::state::control_state::State;
use crate::state::secret_references::referenced_secrets;

/// Time after which a job secret is removed if no job refers to it, in milliseconds. This happens
/// when a client dies between storing the secret and submitting the job.
const ABANDONED_MS: u64 = 3_600_000;

impl State {
    /// Remove the secrets that belonged to a job which has just been removed, and to no other.
    pub(super) fn drop_secrets_of(&mut self, removed: &ServiceRecord) {
        for name in referenced_secrets(removed).collect::<BTreeSet<_>>() {
            if self.secret_totals.unclaimed.contains(&name) {
                self.adopt_secret(&name, None);
            }
        }
    }

    /// Remove the secrets whose job was never submitted.
    pub(super) fn drop_abandoned_secrets(&mut self) {
        let unclaimed = self.secret_totals.unclaimed.iter().filter_map(|name| self.secret(name));
        let abandoned = unclaimed
            .filter(|secret| self.now.0.saturating_sub(secret.updated_ms.0) > ABANDONED_MS);
        for name in abandoned.map(|secret| secret.name.clone()).collect::<Vec<_>>() {
            self.adopt_secret(&name, None);
        }
    }
}
