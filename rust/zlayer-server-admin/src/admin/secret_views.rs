//! The list of secrets, as JSON. It contains no values, not even encrypted ones.

use zlayer_core::access::scope::Scope;
use zlayer_requests::answers::material::{SecretView, SecretsPage};
use zlayer_requests::answers::page::Page;

use super::state::Admin;
use super::views::{bytes, consistency};

/// The secrets within a scope, sorted by name.
pub fn secrets(admin: &Admin, scope: &Scope) -> Vec<u8> {
    admin.common.state.with_state(|state| {
        let mut users = state.secret_users();
        let visible = state.secrets().filter(|secret| scope.contains(&secret.name));
        let items = visible.map(|secret| SecretView {
            name: scope.name(&secret.name),
            version: secret.version,
            updated_ms: secret.updated_ms,
            updated_by: &secret.updated_by,
            key_id: &secret.value.key_id,
            for_job: secret.value.for_job,
            jobs: (users.get(secret.name.as_str()).into_iter().flatten())
                .filter(|user| state.service(user).is_some_and(|service| service.job.is_some()))
                .map(|user| scope.name(user))
                .collect(),
            services: users
                .remove(secret.name.as_str())
                .into_iter()
                .flatten()
                .map(|user| scope.name(user))
                .collect(),
        });
        let revision = state.revision();
        let consistency = consistency(admin);
        bytes(&SecretsPage(Page { items: items.collect(), revision, consistency }))
    })
}
