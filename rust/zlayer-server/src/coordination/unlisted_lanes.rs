//! Tells a worker which of its ended lanes no run lists any more.

use tonic::Status;
use zlayer_client::call_refusal::status_from_refusal;
use zlayer_core::command::Refusal;
use zlayer_core::state::State;
use zlayer_wire::v1::{EndedLane, FindUnlistedLanesResponse};

use super::caller::Caller;

/// Maximum number of lanes in one request: the control state is locked while they are looked up.
const LANES_MAX: usize = 1_000;

/// Answer a worker's request.
///
/// # Errors
/// The caller is not a worker, the request has too many lanes, or there is no leader.
pub(super) async fn answer(
    caller: &Caller,
    lanes: &[EndedLane],
) -> Result<FindUnlistedLanesResponse, Status> {
    if !caller.is_node() || caller.replica().is_some() || lanes.len() > LANES_MAX {
        let reason = format!("only a worker may ask, about at most {LANES_MAX} lanes");
        return Err(status_from_refusal(&Refusal::Invalid { field: "lanes".into(), why: reason }));
    }
    let lookup = || caller.sessions.common.state.with_state(|state| unlisted(state, lanes));
    let response = lookup();
    if response.unlisted.is_empty() {
        return Ok(response);
    }
    // The worker deletes files based on this response, so catch up first: this server may not know
    // the job yet.
    caller.catch_up().await?;
    Ok(lookup())
}

fn unlisted(state: &State, lanes: &[EndedLane]) -> FindUnlistedLanesResponse {
    let mut response = FindUnlistedLanesResponse::default();
    for (index, lane) in (0..).zip(lanes) {
        let service = state.service(&lane.job);
        if !service.is_some_and(|job| job.lists_lane(lane.fence)) {
            response.unlisted.push(index);
        }
        if service.is_some_and(|service| service.job.is_none()) {
            response.of_services.push(index);
        }
    }
    response
}
