//! The messages by which nodes in mode `static` compare their desired state.

use serde::{Deserialize, Serialize};
use zlayer_core::desired::{DesiredState, ItemKey, Lineage};
use zlayer_core::state::State;
use zlayer_requests::{AdminError, AdminResponse};

/// Maximum size of a response in bytes, unless it has a single item. It is well below the message
/// size limit; a node that lacks more asks again.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// As much of the requester's missing desired state as fits into a response, and all of the
/// responder's lineages.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct DesiredAnswer {
    pub(crate) items: Vec<DesiredState>,
    pub(crate) lineages: Vec<(ItemKey, Lineage)>,
}

/// Build the response for a node that has the lineages `known`.
pub fn answer(state: &State, known: Vec<(ItemKey, Lineage)>) -> DesiredAnswer {
    let known = known.into_iter().collect();
    let mut bytes = 0;
    let items = state.desired_state_missing_from(&known).take_while(|item| {
        let is_first = bytes == 0;
        bytes += serde_json::to_vec(item).map_or(0, |item| item.len());
        is_first || bytes <= ANSWER_BYTES_MAX
    });
    let items = items.collect();
    let lineages =
        state.lineages().iter().map(|(key, lineage)| (key.clone(), lineage.clone())).collect();
    DesiredAnswer { items, lineages }
}

/// Parse the response of another node.
///
/// # Errors
/// A message for operators that says why there is no valid response.
pub(crate) fn read(answer: Result<AdminResponse, AdminError>) -> Result<DesiredAnswer, String> {
    let failed = |reason: String| format!("its desired state can't be read: {reason}");
    match answer {
        Ok(AdminResponse::Document(document)) => {
            serde_json::from_value(document).map_err(|error| failed(error.to_string()))
        }
        Ok(other) => Err(failed(format!("{other:?}"))),
        Err(error) => Err(failed(error.to_string())),
    }
}
