//! Read-only views of bootstrap tokens, as JSON. A token may have as many uses as the cluster has
//! nodes, so its uses are counted and listed in pages.

use zlayer_core::record::NodeId;
use zlayer_requests::TokensQuery;
use zlayer_requests::answers::page::Page;
use zlayer_requests::answers::secrets::{TokenNodesPage, TokenView, TokensPage};

use super::state::Admin;
use super::views::{bytes, consistency};

/// Default page size, for tokens and for the nodes of one token.
const PAGE_DEFAULT: usize = 1_000;

/// A page of tokens, by id, without secrets.
pub fn tokens(admin: &Admin, query: &TokensQuery) -> Vec<u8> {
    let (items, revision) = admin.common.state.with_state(|state| {
        let wanted = state
            .tokens()
            .filter(|token| token.jti > query.after && token.jti.starts_with(&query.prefix))
            .take(page_size(query.limit));
        (wanted.map(TokenView::from).collect(), state.revision())
    });
    bytes(&TokensPage(Page { items, revision, consistency: consistency(admin) }))
}

/// One token; `None` if there is no such token.
pub fn token(admin: &Admin, jti: &str) -> Option<Vec<u8>> {
    let view = admin.common.state.with_state(|state| state.token(jti).map(TokenView::from))?;
    Some(bytes(&view))
}

/// A page of the ids of the nodes or servers that a token admitted, above `after`; `None` if there
/// is no such token.
pub fn token_nodes(admin: &Admin, jti: &str, after: NodeId, limit: usize) -> Option<Vec<u8>> {
    let (ids, revision) = admin.common.state.with_state(|state| {
        let uses = &state.token(jti)?.uses;
        let ids: Vec<NodeId> = uses.values().copied().filter(|id| *id > after).collect();
        Some((ids, state.revision()))
    })?;
    let items = first_sorted(ids, page_size(limit));
    Some(bytes(&TokenNodesPage(Page { items, revision, consistency: consistency(admin) })))
}

/// The id that a token gave to the machine with this key; `None` if it admitted no such key.
pub fn token_node(admin: &Admin, jti: &str, key_hash: &str) -> Option<NodeId> {
    admin.common.state.with_state(|state| state.token(jti)?.uses.get(key_hash).copied())
}

fn page_size(limit: usize) -> usize {
    if limit == 0 { PAGE_DEFAULT } else { limit }
}

/// Return the `count` smallest ids in order, without duplicates. A server that is replaced enrols
/// again with the same id.
fn first_sorted(mut ids: Vec<NodeId>, count: usize) -> Vec<NodeId> {
    ids.sort_unstable();
    ids.dedup();
    ids.truncate(count);
    ids
}
