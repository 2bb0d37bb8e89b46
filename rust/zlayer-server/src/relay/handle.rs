//! Handles requests on this server, from its embedding program or from another server.

use std::collections::BTreeSet;
use std::sync::Arc;

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_raft::{ProposeError, Replicated, SERVERS_MAX};
use zlayer_requests::{AdminError, AdminRequest, AdminResponse};
use zlayer_server_admin::admin::handler::Handler;
use zlayer_server_admin::admin::state::Admin;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::services::scheduler;
use zlayer_server_sessions::common::Common;

/// Handle a request on this server, after routing has chosen it.
pub(crate) async fn handle_request(
    admin: Arc<Admin>,
    replicated: Option<Arc<Replicated>>,
    request: ControlRequest,
) -> Result<AdminResponse, AdminError> {
    // During a migration, nothing else may enter the log, and nothing is read.
    if !admin.common.migration.is_done()
        && matches!(
            request,
            ControlRequest::Command(_) | ControlRequest::Admin(AdminRequest::Barrier {})
        )
        && !is_part_of_migration(&request)
    {
        return Err(ProposeError::NoLeader.into());
    }
    match request {
        ControlRequest::Command(mut command) => {
            skip_own_unrecorded_id(&admin, &mut command);
            let refusal = refuse_too_many_servers(&admin, replicated.as_ref(), &command)
                .or_else(|| refuse_node_of_server(&admin, replicated.as_ref(), &command));
            if let Some(refusal) = refusal {
                return Ok(Outcome::Refused { refusal }.into());
            }
            let Common { state, expiry_clock, log, .. } = &admin.common;
            if let Some(expiry) =
                state.with_state(|state| expiry_clock.stamp(state, &mut command))?
            {
                // Proposals enter the log in order, so the command need not wait for this one.
                drop(log.propose(expiry));
            }
            Ok(log.propose(command).await?.into())
        }
        ControlRequest::Admin(request) => {
            Box::pin(Handler { admin, replicated }.handle(request)).await
        }
        ControlRequest::WorkerReports(request) => {
            Box::pin(scheduler::take_reports(&admin.services, request.reports)).await
        }
        // `PeerRpc` handles announcements, because it knows the sender. The other requests exist
        // only in mode `static`.
        ControlRequest::Announce(_)
        | ControlRequest::Adopt(_)
        | ControlRequest::ReadDesired(_)
        | ControlRequest::Leave(_) => Err(AdminError::Alone),
    }
}

/// Whether a migration needs the request: each server announces the levels that it supports.
pub(super) fn is_part_of_migration(request: &ControlRequest) -> bool {
    matches!(request, ControlRequest::Command(Command::NoteServer { .. }))
}

/// Refuse to remove the node of a Raft member, which would keep voting and running its replicas.
fn refuse_node_of_server(
    admin: &Admin,
    replicated: Option<&Arc<Replicated>>,
    command: &Command,
) -> Option<Refusal> {
    let command = if let Command::By { command, .. } = command { command } else { command };
    let Command::RemoveNode { node_id: id, .. } = command else { return None };
    admin.common.state.with_state(|state| state.node(*id).map(drop))?;
    let reason = match replicated {
        Some(replicated) if replicated.members().peers.contains_key(id) => {
            let remove = Advice::new(AdviceVerb::RaftRemove, id);
            format!("{id} is a server: {remove} removes it, with its node")
        }
        None if *id == admin.common.node_id => {
            format!("{id} is this server, the only one: stop it instead")
        }
        _ => return None,
    };
    Some(Refusal::Invalid { field: "node_id".into(), why: reason })
}

/// A new server gets the id after the last recorded one. Skip this server's own id, which is
/// recorded only a moment after it has formed the cluster.
fn skip_own_unrecorded_id(admin: &Admin, command: &mut Command) {
    let own_id = admin.common.node_id;
    if let Command::RedeemServer { id: id @ 0, .. } = command
        && admin.common.state.with_state(|state| state.servers().all(|server| server.id < own_id))
    {
        *id = own_id + 1;
    }
}

/// Refuse to enrol a server beyond the limit. This is checked before proposing, so that committed
/// entries apply identically on every server. A server that has already enrolled may repeat its
/// request.
fn refuse_too_many_servers(
    admin: &Admin,
    replicated: Option<&Arc<Replicated>>,
    command: &Command,
) -> Option<Refusal> {
    let Command::RedeemServer { jti, certificate, .. } = command else { return None };
    // A new member is recorded in the control state a moment after it has joined Raft, so both are
    // counted.
    let members = replicated.map_or_default(|replicated| replicated.members().peers);
    admin.common.state.with_state(|state| {
        let uses = state.token(jti).map(|token| &token.uses);
        let is_known = uses.is_some_and(|uses| uses.contains_key(&certificate.key_hash));
        let recorded = state.servers().filter(|server| !server.removed).map(|server| server.id);
        let servers = recorded.chain(members.into_keys()).collect::<BTreeSet<_>>().len();
        (!is_known && servers >= SERVERS_MAX)
            .then(|| Refusal::LimitReached { what: "servers".into(), limit: SERVERS_MAX as u64 })
    })
}
