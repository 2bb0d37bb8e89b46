//! Authorizes and serves workers' requests for private material. A worker gets only what the
//! versions of its own replicas refer to.

use std::collections::BTreeMap;

use serde_json::json;
use tonic::Status;
use zlayer_client::call_refusal::{status_from_error, status_from_refusal};
use zlayer_core::command::Refusal;
use zlayer_core::project::sibling;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_raft::ProposeError;
use zlayer_requests::answers::material::MaterialOrder;
use zlayer_server_admin::services::state::Services;
use zlayer_wire::v1::GetReplicaMaterialRequest;
use zlayer_wire::v1::get_replica_material_request::Wanted;

use super::caller::Caller;

/// Maximum outputs in one response. With the longest names, it stays below 100 KiB.
const OUTPUTS_PER_PAGE: usize = 500;

/// Maximum allowed paths in one response. With the longest paths, it stays below 100 KiB.
const PATHS_PER_PAGE: usize = 64;

/// Answer a worker's request.
///
/// # Errors
/// The caller is not entitled to the material, or the material can't be produced now.
pub(super) async fn answer(
    caller: &Caller,
    services: &Services,
    GetReplicaMaterialRequest { fence, wanted }: GetReplicaMaterialRequest,
) -> Result<Vec<u8>, Status> {
    let sessions = &caller.sessions;
    let node_id = caller.node_id();
    if caller.replica().is_some() {
        return Err(status_from_refusal(&Refusal::NotAssigned { node_id, fence }));
    }
    let unavailable =
        |reason| status_from_refusal(&Refusal::Invalid { field: "request".into(), why: reason });
    let wanted = wanted.ok_or_else(|| unavailable("names nothing that this server has".into()))?;
    if let Wanted::NetworkMap(request) = wanted {
        return Box::pin(super::network_map::answer(caller, services, request)).await;
    }
    if let Wanted::Needs(skipped) = wanted {
        let refused = || Refusal::NotAssigned { node_id, fence };
        return read(caller, |state| needs(state, node_id, fence, skipped).ok_or_else(refused))
            .await;
    }
    if let Wanted::AllowedPaths(after) = &wanted {
        let refused = || Refusal::NotAssigned { node_id, fence };
        let page = |state: &State| allowed_paths(state, node_id, fence, after).ok_or_else(refused);
        return read(caller, page).await;
    }
    if let Wanted::Checkpoint(seq) = wanted {
        let refused = || Refusal::NotAssigned { node_id, fence };
        return read(caller, |state| checkpoint(state, node_id, fence, seq).ok_or_else(refused))
            .await;
    }
    let order = read(caller, |state| order(state, node_id, fence, &wanted)).await?;
    let produced = caller.until_end(sessions.material_requests.ask(node_id, fence, order)).await?;
    produced
        .ok_or_else(|| status_from_error(&ProposeError::Overloaded.into()))?
        .map_err(unavailable)
}

async fn read<T>(
    caller: &Caller,
    lookup: impl Fn(&State) -> Result<T, Refusal>,
) -> Result<T, Status> {
    if let Ok(value) = caller.sessions.common.state.with_state(&lookup) {
        return Ok(value);
    }
    // The worker may have its assignment from a server that is ahead of this one.
    caller.catch_up().await?;
    caller
        .sessions
        .common
        .state
        .with_state(&lookup)
        .map_err(|refusal| status_from_refusal(&refusal))
}

/// Return the addresses that a node's replica gets, and a page of the outputs that it reads.
fn needs(state: &State, node_id: NodeId, fence: u64, skipped: u32) -> Option<Vec<u8>> {
    let item = state.assignments(node_id)?.items().find(|item| item.fence == fence)?;
    let service = state.service_by_id(item.service)?;
    let run = item.lane.as_ref().and_then(|lane| service.job.as_ref()?.runs.get(&lane.run));
    let jobs = run.into_iter().flat_map(|run| &run.needed_outputs);
    let all =
        jobs.flat_map(|(job, all)| all.iter().map(move |(index, output)| (job, index, output)));
    let mut rest = all.skip(skipped as usize);
    let outputs: Vec<_> = rest.by_ref().take(OUTPUTS_PER_PAGE).collect();
    let spec = service.spec(item.version).ok()?;
    let inputs = service.inputs_of(fence, item.version);
    let variables = inputs.variables(spec);
    let more = rest.next().is_some();
    let hosts = inputs.hosts(spec);
    let page = json!({"variables": variables, "hosts": hosts, "outputs": outputs, "more": more});
    serde_json::to_vec(&page).ok()
}

/// Return the checkpoint of a lane's task, or null. Any state in which the lane has that task also
/// includes the end of its previous attempt, so a lagging server never returns an outdated
/// checkpoint.
fn checkpoint(state: &State, node_id: NodeId, fence: u64, seq: u64) -> Option<Vec<u8>> {
    let item = state.assignments(node_id)?.items().find(|item| item.fence == fence)?;
    let lane = item.lane.as_ref()?;
    lane.tasks
        .iter()
        .find(|range| (range.seq..range.seq + u64::from(range.count)).contains(&seq))?;
    let mut saved = state.service_by_id(item.service)?.checkpoints_of(lane);
    serde_json::to_vec(
        &saved.find(|(task_seq, _)| *task_seq == seq).map(|(_, checkpoint)| checkpoint),
    )
    .ok()
}

/// Return a page of the host paths in which any project's replicas may have created links, and the
/// paths that the replica's own project allows.
fn allowed_paths(state: &State, node_id: NodeId, fence: u64, after: &str) -> Option<Vec<u8>> {
    let (_, version) = state.assigned_version(node_id, fence)?;
    let own_paths =
        state.project(&version.spec.project).map_or(&[][..], |project| &project.allow_paths);
    let mut all = BTreeMap::<&str, bool>::new();
    for project in state.projects() {
        let has_all_rights = project.user.as_deref().is_none_or(|user| user == "root");
        for path in project.allow_paths.iter().filter(|path| path.as_str() > after) {
            *all.entry(path).or_default() |= has_all_rights;
        }
    }
    let more = all.len() > PATHS_PER_PAGE;
    let paths: BTreeMap<_, _> = all.into_iter().take(PATHS_PER_PAGE).collect();
    serde_json::to_vec(&json!({"paths": paths, "own": own_paths, "more": more})).ok()
}

/// Return what the embedding program has to produce, if the node is entitled to it.
fn order(
    state: &State,
    node_id: NodeId,
    fence: u64,
    wanted: &Wanted,
) -> Result<MaterialOrder, Refusal> {
    let refused = || Refusal::NotAssigned { node_id, fence };
    let (service, assigned) = state.assigned_version(node_id, fence).ok_or_else(refused)?;
    let version = match wanted {
        Wanted::SuccessorSecret(name) => state.successor_with_secret(node_id, fence, name),
        _ => Some(assigned),
    };
    let version = version.ok_or_else(refused)?;
    match wanted {
        Wanted::Identity(_) if !version.spec.allow.is_empty() => Ok(MaterialOrder::Identity),
        Wanted::Identity(_)
        | Wanted::Needs(_)
        | Wanted::NetworkMap(_)
        | Wanted::AllowedPaths(_)
        | Wanted::Checkpoint(_) => Err(refused()),
        Wanted::Secret(name) | Wanted::SuccessorSecret(name) => {
            let name = &sibling(&service.name, name);
            // A stale replica keeps its value, even if its worker starts it again.
            let pinned = service.stale.get(&fence).filter(|_| matches!(wanted, Wanted::Secret(_)));
            let secrets = pinned.map_or(&version.secrets, |inputs| &inputs.secrets);
            let id = secrets.get(name).ok_or_else(refused)?;
            // In mode `static`, a service's copy may arrive before that of its secret.
            let value = state.secret(name).and_then(|secret| secret.value_with(id));
            let value = value.cloned().ok_or_else(|| Refusal::Invalid {
                field: "request".into(),
                why: "this server does not have the value yet".into(),
            })?;
            Ok(MaterialOrder::Secret { name: name.clone(), value })
        }
    }
}
