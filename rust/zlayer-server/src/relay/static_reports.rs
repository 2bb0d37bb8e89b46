//! Translates the revisions in replica reports in mode `static`, where each node numbers its own
//! revisions.

use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::NodeReport;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::common::Common;

/// Convert this node's revisions in a report to those that all nodes share.
pub(super) fn outgoing(common: &Common, request: ControlRequest) -> ControlRequest {
    convert(common, request, State::shared_revision)
}

/// Convert the shared revisions in a report to this node's own.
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
