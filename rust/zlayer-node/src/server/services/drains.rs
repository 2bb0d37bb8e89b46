//! Answers what a drain would do, on the leader.

use std::sync::Arc;

use zlayer_core::command::Outcome;
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::DrainQuery;

use super::queue_queries::answer;
use super::state::Services;
use crate::requests::{AdminError, AdminResponse};

/// List the replicas that a drain finds no other place for.
pub(crate) async fn preview(
    services: &Arc<Services>,
    query: DrainQuery,
) -> Result<AdminResponse, AdminError> {
    answer(services, None, move |planner, state, now| {
        // It may place many replicas, so it reads a copy: the log goes on meanwhile.
        Some(match planner.preview_drain(&state.with_state(State::clone), &query, now) {
            Ok(preview) => AdminResponse::document(&preview),
            Err(refusal) => Outcome::Refused { refusal }.into(),
        })
    })
    .await
}
