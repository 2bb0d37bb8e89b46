//! Reports of replicas on their way to the leader of a cluster without a vote.

use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::NodeReport;

use crate::server::common::Common;
use crate::server::control_request::ControlRequest;

/// Make the revisions in reports those that every node understands.
pub(super) fn outgoing(common: &Common, request: ControlRequest) -> ControlRequest {
    convert(common, request, State::shared_revision)
}

/// Make the revisions in reports this node's own.
pub(super) fn incoming(common: &Common, request: ControlRequest) -> ControlRequest {
    convert(common, request, State::own_revision)
}

fn convert(
    common: &Common,
    mut request: ControlRequest,
    revision: impl Fn(&State, NodeId, u64) -> u64,
) -> ControlRequest {
    if let ControlRequest::WorkerReports(reports) = &mut request {
        common.state.with_state(|state| {
            for (node, NodeReport { revision: reported, .. }) in &mut reports.reports {
                *reported = revision(state, *node, *reported);
            }
        });
    }
    request
}
