//! Read-only views of bootstrap tokens, as JSON. A token may have as many uses as the cluster has
//! nodes, so its uses are counted and listed in pages. A page of tokens also includes them, for
//! clients of earlier releases.

use zlayer_core::record::{NodeId, TokenRecord};
use zlayer_requests::TokensQuery;
use zlayer_requests::answers::page::Page;
use zlayer_requests::answers::secrets::{TokenNodesPage, TokenView, TokensPage};

use super::state::Admin;
use super::views::{bytes, consistency};

/// Default page size, for tokens and for the nodes of one token.
const PAGE_DEFAULT: usize = 1_000;

/// Maximum number of uses on one page. That fits all uses of any one token, and takes about 11 MB,
/// which the CLI still accepts.
const PAGE_USES_MAX: usize = 150_000;

/// Build the view, including the token's uses if they fit into `budget`, which is reduced by
/// their number.
fn view_with_uses(record: &TokenRecord, budget: &mut usize) -> TokenView {
    let uses = budget.checked_sub(record.uses.len()).map(|left| {
        *budget = left;
        record.uses.clone()
    });
    TokenView { uses, ..record.into() }
}

/// A page of tokens, by id, without secrets. Tokens include their uses until the page is full.
pub fn tokens(admin: &Admin, query: &TokensQuery) -> Vec<u8> {
    let (items, revision) = admin.common.state.with_state(|state| {
        let wanted = state
            .tokens()
            .filter(|token| token.jti > query.after && token.jti.starts_with(&query.prefix))
            .take(page_size(query.limit));
        let mut budget = PAGE_USES_MAX;
        (wanted.map(|token| view_with_uses(token, &mut budget)).collect(), state.revision())
    });
    bytes(&TokensPage(Page { items, revision, consistency: consistency(admin) }))
}

/// One token, without its uses so that enrolments stay cheap; `None` if there is no such token.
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

#[cfg(test)]
mod tests {
    use zlayer_core::record::{Labels, TokenRole};
    use zlayer_core::time::UnixMs;

    use super::*;

    fn used(times: u64) -> TokenRecord {
        TokenRecord {
            jti: String::new(),
            name: String::new(),
            created_ms: UnixMs(0),
            expires_ms: UnixMs(0),
            role: TokenRole::default(),
            uses_max: 10,
            labels: Labels::default(),
            labels_allowed: Vec::new(),
            grants: Vec::new(),
            revoked: false,
            uses: (0..times).map(|id| (id.to_string(), id)).collect(),
        }
    }

    #[test]
    fn a_page_lists_all_uses_of_a_token_or_none() {
        let mut budget = 5;
        let views = [3, 3, 2, 0].map(|times| view_with_uses(&used(times), &mut budget));
        let counts = views.map(|view| (view.use_count, view.uses.map(|uses| uses.len())));
        assert_eq!(counts, [(3, Some(3)), (3, None), (2, Some(2)), (0, Some(0))]);
    }
}
