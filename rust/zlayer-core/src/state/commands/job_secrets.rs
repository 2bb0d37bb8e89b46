//! The end of secrets that belong to a job: see [`crate::secret::SealedSecret::for_job`].

use std::collections::BTreeSet;

use crate::secret::SecretRecord;
use crate::service::ServiceRecord;
use crate::state::control_state::State;
use crate::state::secret_references::named_by;

/// Time after which such a secret is removed if no job names it, milliseconds. Its client has died between its two requests.
const ABANDONED_MS: u64 = 3_600_000;

impl State {
    /// Remove the secrets that belonged to a job which has just been removed, and to no other.
    pub(super) fn drop_secrets_of(&mut self, removed: &ServiceRecord) {
        for name in named_by(removed).collect::<BTreeSet<_>>() {
            if self.secret(&name).is_some_and(|secret| self.lacks_job(secret)) {
                self.adopt_secret(&name, None);
            }
        }
    }

    /// Remove the secrets whose job never came.
    pub(super) fn drop_abandoned_secrets(&mut self) {
        let abandoned = self.secrets().filter(|secret| {
            self.now.0.saturating_sub(secret.updated_ms.0) > ABANDONED_MS && self.lacks_job(secret)
        });
        for name in abandoned.map(|secret| secret.name.clone()).collect::<Vec<_>>() {
            self.adopt_secret(&name, None);
        }
    }

    fn lacks_job(&self, secret: &SecretRecord) -> bool {
        secret.value.for_job && !self.secret_references.contains(&secret.name)
    }
}
