//! The requests and views of a server whose responses depend on the caller's project.

use std::sync::Arc;

use zlayer_core::access::scope::Scope;
use zlayer_core::command::Outcome;
use zlayer_core::names::qualified::DEFAULT;
use zlayer_core::project::Member;
use zlayer_core::record::NodeId;
use zlayer_core::state::EventsQuery;
use zlayer_net::artifacts::error::{ArtifactError, Reason};
use zlayer_net::task::boxed;
use zlayer_requests::artifacts::{ArtifactRequest, ArtifactVerb};
use zlayer_requests::{AdminError, AdminRequest, AdminResponse, JobQuery, NodesQuery};
use zlayer_server_admin::admin::{project_views, secret_views, views};
use zlayer_server_admin::control_request::ControlRequest;

use super::relay::forward::Forwarder;
use super::start::ServerParts;

/// A server as seen from one scope. Within a project, names are local, and nothing of other
/// projects is visible.
pub struct ScopedServer<'a> {
    pub(super) parts: &'a ServerParts,
    pub(super) scope: Scope,
}

impl ScopedServer<'_> {
    /// Start an admin request, on the leader if it needs one. Its response is delivered under the
    /// ticket. Never blocks.
    pub fn admin_request(self, ticket: u64, request: AdminRequest) {
        let Self { parts, scope } = self;
        // Long polls must not take the capacity of short requests.
        let pending = match &request {
            AdminRequest::ServiceWatch(_) | AdminRequest::Job(JobQuery { wait_ms: 1.., .. }) => {
                Some(parts.completions.begin_uncounted(ticket))
            }
            _ => parts.completions.begin(ticket),
        };
        if let Some(pending) = pending {
            let forwarder = Arc::clone(&parts.forwarder);
            parts.control.spawn(boxed(async move {
                pending.complete(handle_in_scope(&forwarder, &scope, request).await);
            }));
        }
    }

    /// A page of nodes, by id: `{"items": […], "revision": n}`.
    pub fn nodes_json(&self, query: &NodesQuery) -> Vec<u8> {
        views::nodes(&self.parts.shared.admin, &self.scope, query)
    }

    /// One node, in the format of an item of [`ScopedServer::nodes_json`].
    pub fn node_json(&self, id: NodeId) -> Option<Vec<u8>> {
        views::node(&self.parts.shared.admin, &self.scope, id)
    }

    /// State of this server, and of the cluster as it sees it.
    pub fn status_json(&self) -> Vec<u8> {
        let listen = self.parts.local_addr.to_string();
        views::status(&self.parts.shared.admin, &self.scope, env!("CARGO_PKG_VERSION"), &listen)
    }

    /// A page of events: `{"items": […], "revision": newest, "first_kept": …}`. All events of the
    /// requested classes are retained from `first_kept` on. A project also gets the events of
    /// nodes.
    pub fn events_json(&self, query: &EventsQuery) -> Vec<u8> {
        views::events(&self.parts.shared.admin, &self.scope, query)
    }

    /// The declaration of a version of a service; `None` if that version is no longer retained.
    pub fn service_spec_json(&self, name: &str, version: u64) -> Option<Vec<u8>> {
        views::service_spec(&self.parts.shared.admin, &self.scope.qualify(name), version)
    }

    /// The named volumes: `{"items": […]}`.
    pub fn volumes_json(&self) -> Vec<u8> {
        views::volumes(&self.parts.shared.admin, &self.scope)
    }

    /// The routes: `{"items": […]}`.
    pub fn routes_json(&self) -> Vec<u8> {
        views::routes(&self.parts.shared.admin, &self.scope)
    }

    /// The secrets, without their values: `{"items": […], "revision": n}`.
    pub fn secrets_json(&self) -> Vec<u8> {
        secret_views::secrets(&self.parts.shared.admin, &self.scope)
    }

    /// The services and jobs that an owner has running, queued or scheduled:
    /// `{"items": […], "total": n}`.
    pub fn owned_work_json(&self, owner: &str) -> Vec<u8> {
        project_views::owned_work(&self.parts.shared.admin, &self.scope, owner)
    }

    /// Whether a project member may enter the replica with this fence or, without a fence, use the
    /// service's volumes: `{"refusal": null, …}`.
    pub fn access_json(&self, name: &str, fence: Option<u64>, member: Member<'_>) -> Vec<u8> {
        project_views::access(&self.parts.shared.admin, &self.scope.qualify(name), fence, member)
    }
}

async fn handle_in_scope(
    forwarder: &Forwarder,
    scope: &Scope,
    mut request: AdminRequest,
) -> Result<AdminResponse, AdminError> {
    let narrowed = scope.project().map(|project| request.in_project().apply(project));
    let localizer = match narrowed.transpose() {
        Ok(localizer) => localizer,
        Err(refusal) => return Ok(Outcome::Refused { refusal }.into()),
    };
    if let AdminRequest::Artifact(artifact) = &request {
        let project = scope.project().unwrap_or(DEFAULT);
        Box::pin(check_artifact(forwarder, project, artifact)).await?;
    }
    let mut answer = forwarder.submit(ControlRequest::Admin(request)).await?;
    if let (Some(localize), AdminResponse::Document(document)) = (localizer, &mut answer) {
        localize(document, scope);
    }
    Ok(answer)
}

/// Report another project's artifact as missing, and check an upload against its project's share of
/// the disk.
async fn check_artifact(
    forwarder: &Forwarder,
    project: &str,
    ArtifactRequest { sha256, verb, size }: &ArtifactRequest,
) -> Result<(), AdminError> {
    if matches!(verb, ArtifactVerb::Admit | ArtifactVerb::Reserve) {
        forwarder.admin.artifacts.check_project_disk_share(project, *size).await?;
    }
    // No token is limited to `default`, and its uploads are not recorded.
    if project == DEFAULT || !matches!(verb, ArtifactVerb::Find | ArtifactVerb::Fetch) {
        return Ok(());
    }
    forwarder.submit(ControlRequest::Admin(AdminRequest::Barrier {})).await?;
    if forwarder.admin.common.state.with_state(|state| state.has_artifact(project, sha256)) {
        return Ok(());
    }
    let message = format!("project {project} has no artifact {sha256}");
    Err(ArtifactError::new(Reason::Missing, message).into())
}
