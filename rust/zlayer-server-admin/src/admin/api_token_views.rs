//! Read-only views of API tokens, as JSON. No view contains a secret or its hash.

use zlayer_core::access::api_token::{ApiScope, ApiTokenRecord};
use zlayer_core::record::NodeId;
use zlayer_core::state::{SecretHolder, State};
use zlayer_core::time::UnixMs;
use zlayer_requests::answers::page::Page;
use zlayer_requests::answers::secrets::{ApiTokenView, ApiTokensPage};

use super::state::Admin;
use super::views::{bytes, consistency};

/// Name of the admin token that each server creates for the operators of its machine.
const SERVER_SECRET: &str = "admin";

fn token_view(token: &ApiTokenRecord, expires_ms: Option<UnixMs>) -> ApiTokenView<'_> {
    ApiTokenView {
        name: &token.name,
        server_id: None,
        scope: token.scope,
        project: token.project.as_deref(),
        user: token.user.as_deref(),
        grants: &token.grants,
        created_ms: token.created_ms,
        expires_ms,
        previous_expires_ms: token.previous.iter().filter_map(|secret| secret.expires_ms).max(),
    }
}

/// The admin token of a node in mode `static`.
fn static_node_view(state: &State, id: NodeId) -> Option<ApiTokenView<'static>> {
    state.node(id).map(|node| server_view(id, node.enrolled_ms))
}

fn server_view(id: NodeId, created_ms: UnixMs) -> ApiTokenView<'static> {
    ApiTokenView {
        name: SERVER_SECRET,
        server_id: Some(id),
        scope: ApiScope::Admin,
        project: None,
        user: None,
        grants: &[],
        created_ms,
        expires_ms: None,
        previous_expires_ms: None,
    }
}

/// All API tokens by name, followed by the servers' own admin tokens by server id.
pub fn api_tokens(admin: &Admin) -> Vec<u8> {
    admin.common.state.with_state(|state| {
        let tokens = state.api_tokens().map(|token| token_view(token, token.secret.expires_ms));
        let servers = state
            .servers()
            .filter(|server| !server.removed && !server.secret_hash.is_empty())
            .map(|server| server_view(server.id, server.enrolled_ms));
        let nodes = admin.sessions.mode.secret_holders(None).into_iter();
        let nodes = nodes.filter_map(|id| static_node_view(state, id));
        let items = tokens.chain(servers).chain(nodes).collect();
        bytes(&ApiTokensPage(Page {
            items,
            revision: state.revision(),
            consistency: consistency(admin),
        }))
    })
}

/// The token whose secret has this hash, with that secret's expiry time; `None` if there is no such
/// token.
pub fn secret_holder(admin: &Admin, hash: &str) -> Option<Vec<u8>> {
    admin.common.state.with_state(|state| {
        let view = match state.secret_holder(hash) {
            Some(SecretHolder::Token(token, expires_ms)) => token_view(token, expires_ms),
            Some(SecretHolder::Server(server)) => server_view(server.id, server.enrolled_ms),
            None => {
                let id = admin.sessions.mode.secret_holders(Some(hash)).pop()?;
                static_node_view(state, id)?
            }
        };
        Some(bytes(&view))
    })
}
