//! Sends a worker the map of its private networks, as soon as the map differs from the worker's
//! copy.

use std::collections::BTreeSet;
use std::future::pending;
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use zlayer_client::call_refusal;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_raft::ProposeError;
use zlayer_requests::ServiceSelection;
use zlayer_scheduler::network_map::{Neighbourhood, NetworkMap};
use zlayer_server_admin::services::state::Services;
use zlayer_wire::v1::NetworkMapRequest;

use super::caller::Caller;

/// Maximum wait for a change: half of a call's timeout.
const WAIT_LIMIT: Duration = Duration::from_secs(5);

/// Maximum bytes of a map in one response, below the message size limit.
const PAGE_BYTES: usize = 128 << 10;

/// Computing one node's map uses at most `1 / CPU_SHARE` of a core. `PAUSE_RANGE` is the shortest
/// and longest pause between two computations. The longest is well below the 2 s for which a
/// stopping replica still serves.
const CPU_SHARE: u32 = 100;
const PAUSE_RANGE: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(500));

/// Return a page of the caller's map, in the format that `NetworkMapRequest` describes. The page is
/// empty if the map does not change within [`WAIT_LIMIT`].
///
/// # Errors
/// This server has no leader, or has not got the endpoints from it in time.
pub(super) async fn answer(
    caller: &Caller,
    services: &Services,
    request: NetworkMapRequest,
) -> Result<Vec<u8>, Status> {
    // Catch up first, or a lagging server would send the worker an older map than it already has.
    caller.catch_up().await?;
    let mut is_known = false;
    let page = changed_page(services, caller.node_id(), request, &mut is_known);
    match caller.until_end(timeout(WAIT_LIMIT, page)).await? {
        Ok(page) => Ok(page),
        Err(_) if is_known => Ok(Vec::new()),
        Err(_) => Err(call_refusal::status_from_error(&ProposeError::NoLeader.into())),
    }
}

/// Wait for a page that the worker lacks. Meanwhile, `is_known` says whether this server can
/// compute the map.
async fn changed_page(
    services: &Services,
    node: NodeId,
    request: NetworkMapRequest,
    is_known: &mut bool,
) -> Vec<u8> {
    let mut events = services.common.log.watch();
    let mut feed = None;
    loop {
        events.borrow_and_update();
        let start = Instant::now();
        let map = compute_map(services, node, &mut feed);
        *is_known = map.is_some();
        if let Some(page) = map.and_then(|map| page(&map, request)) {
            return page;
        }
        sleep((start.elapsed() * CPU_SHARE).clamp(PAUSE_RANGE.0, PAUSE_RANGE.1)).await;
        tokio::select! {
            Ok(()) = events.changed() => {}
            Some(()) = async { feed.as_mut()?.changed().await.ok() } => {}
            else => pending().await,
        }
    }
}

/// Compute a node's map; `None` while this server does not know the endpoints. Subscribes `feed`
/// when the endpoints are first needed.
fn compute_map(
    services: &Services,
    node: NodeId,
    feed: &mut Option<watch::Receiver<u64>>,
) -> Option<NetworkMap> {
    let state = &services.common.state;
    let select = |state: &State| {
        let around = Neighbourhood::new(state, node);
        ServiceSelection::named(around.services().map(|service| service.name.as_str()))
    };
    let selection = state.with_state(select);
    let mut endpoints = BTreeSet::new();
    if !selection.names.is_empty() {
        feed.get_or_insert_with(|| services.feed.subscribe_request()).borrow_and_update();
        endpoints = services.feed.endpoints(&selection)?;
    }
    // The feed is locked before the state, so the two can't be read together.
    state.with_state(|state| {
        selection.covers(&select(state)).then(|| Neighbourhood::new(state, node).map(&endpoints))
    })
}

fn page(map: &NetworkMap, request: NetworkMapRequest) -> Option<Vec<u8>> {
    let text = serde_json::to_vec(map).ok()?;
    let mut hasher = DefaultHasher::new();
    hasher.write(&text);
    let digest = hasher.finish();
    let offset = if digest == request.digest { request.offset as usize } else { 0 };
    let part = text.get(offset..)?.chunks(PAGE_BYTES).next()?;
    Some([format!("{digest} {}\n", text.len()).as_bytes(), part].concat())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    #[test]
    fn a_large_map_comes_in_pages_and_again_only_when_it_has_changed() {
        let map = NetworkMap { ingresses: (0..60_000).collect(), ..NetworkMap::default() };
        let mut request = NetworkMapRequest::default();
        let mut text = String::new();
        while let Some(page) = page(&map, request) {
            let (head, part) = str::from_utf8(&page).unwrap().split_once('\n').unwrap();
            assert!(part.len() <= PAGE_BYTES);
            text += part;
            request.digest = head.split_once(' ').unwrap().0.parse().unwrap();
            request.offset = text.len() as u32;
        }
        assert_eq!(text, serde_json::to_string(&map).unwrap());
        let whole = serde_json::to_vec(&NetworkMap::default()).unwrap();
        assert!(page(&NetworkMap::default(), request).unwrap().ends_with(&whole));
    }
}
