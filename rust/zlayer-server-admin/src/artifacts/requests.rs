//! Handles requests about artifacts, and replicates the artifacts that other requests depend on.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, PoisonError};

use tokio::time::Instant;
use zlayer_core::record::NodeId;
use zlayer_core::service::{ServiceVerb, Spec};
use zlayer_core::state::State;
use zlayer_net::artifacts::error::{ArtifactError, Reason};
use zlayer_net::artifacts::partial::{check_free_space, reserve};
use zlayer_requests::answers::artifacts::{ArtifactFile, ArtifactInUse, ArtifactsInUse};
use zlayer_requests::answers::names::Qualified;
use zlayer_requests::artifacts::{ArtifactRequest, ArtifactVerb};
use zlayer_requests::{AdminRequest, ServiceRequest};
use zlayer_scheduler::scheduling::{ApplicationRequest, ApplicationVerb};

use super::state::{Artifacts, SPARE_BYTES, in_use};

/// Return the artifacts that a release or a rollback needs, by hash, each with its size and a
/// service or job that uses it.
fn needed_files(state: &State, request: &ApplicationRequest) -> BTreeMap<String, (u64, String)> {
    let specs: Vec<(&String, &Spec)> = match &request.verb {
        ApplicationVerb::Release { declarations, .. } => {
            declarations.iter().map(|declaration| (&declaration.name, &*declaration.spec)).collect()
        }
        ApplicationVerb::RollBack { to } => {
            let old =
                state.application(&request.name).and_then(|app| app.rollback_target(*to).ok());
            let parts = old.into_iter().flat_map(|release| &release.parts);
            parts
                .filter(|part| !part.spec.runs_once())
                .map(|part| (&part.name, &*part.spec))
                .collect()
        }
        ApplicationVerb::Remove => Vec::new(),
    };
    let files = specs.into_iter().flat_map(|(name, spec)| {
        spec.stored_artifacts().map(move |(hash, size)| (hash.to_owned(), (size, name.clone())))
    });
    files.collect()
}

impl Artifacts {
    /// Find, fetch, admit or replicate an artifact.
    pub(crate) async fn handle(
        self: &Arc<Self>,
        request: ArtifactRequest,
    ) -> Result<ArtifactFile, ArtifactError> {
        self.on_thread(move |this| this.handle_blocking(&request)).await
    }

    /// List the artifacts that are in use.
    pub(crate) async fn list_in_use(self: &Arc<Self>) -> Result<ArtifactsInUse, ArtifactError> {
        *self.listed.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        self.on_thread(|this| Ok(this.list())).await
    }

    /// Copy the artifacts that a request depends on to a majority of the servers, before the
    /// request goes to the leader.
    ///
    /// # Errors
    /// An artifact is missing, or no majority accepted it.
    pub async fn prepare(self: &Arc<Self>, request: &AdminRequest) -> Result<(), ArtifactError> {
        if let AdminRequest::ChangeService(ServiceRequest {
            verb: ServiceVerb::Apply { spec, .. },
            dry_run: false,
            ..
        }) = request
        {
            let files: Vec<_> =
                spec.stored_artifacts().map(|(hash, size)| (hash.to_owned(), size)).collect();
            for (sha256, size) in files {
                self.on_thread(move |this| this.replicate(&sha256, size, None)).await?;
            }
        } else if let AdminRequest::ChangeApplication(request) = request
            && !request.dry_run
        {
            let files = self.common.state.with_state(|state| needed_files(state, request));
            for (sha256, (size, member)) in files {
                let copied = self.on_thread(move |this| this.replicate(&sha256, size, None));
                copied.await.map_err(|error| {
                    let message = format!("{member}: {error}; nothing has changed");
                    ArtifactError::new(error.reason, message)
                })?;
            }
        } else if let &AdminRequest::Remove { id, even_without_quorum: false, .. } = request {
            self.on_thread(move |this| this.prepare_removal(id)).await?;
        }
        Ok(())
    }

    fn handle_blocking(
        self: &Arc<Self>,
        request: &ArtifactRequest,
    ) -> Result<ArtifactFile, ArtifactError> {
        let ArtifactRequest { sha256, size, verb } = request;
        let mut path = self.path(sha256)?;
        let mut size = *size;
        match verb {
            ArtifactVerb::Find => size = self.find(sha256, true)?,
            ArtifactVerb::Fetch => {
                size = self.find(sha256, false)?;
                self.fetch(sha256, size)?;
            }
            ArtifactVerb::Admit => {
                self.admit_upload(size, || check_free_space(&path, size, SPARE_BYTES))?;
            }
            ArtifactVerb::Reserve => {
                path.set_extension(format!("{:016x}.upload", RandomState::new().hash_one(())));
                self.admit_upload(size, || reserve(&path, size, SPARE_BYTES).map(drop))?;
            }
            ArtifactVerb::Replicate => self.replicate(sha256, size, None)?,
        }
        Ok(ArtifactFile { size, path })
    }

    /// Check the size of an upload, and then the free disk space. An error includes this server's
    /// id.
    fn admit_upload(
        &self,
        size: u64,
        check_disk: impl FnOnce() -> Result<(), ArtifactError>,
    ) -> Result<(), ArtifactError> {
        self.check_size(size).and_then(|()| check_disk()).map_err(|error| {
            ArtifactError::new(error.reason, format!("server {}: {error}", self.common.node_id))
        })
    }

    fn list(&self) -> ArtifactsInUse {
        let item = |(sha256, (size, services)): (String, (u64, BTreeSet<String>))| ArtifactInUse {
            is_here: self.size(&sha256) == Some(size),
            sha256,
            size,
            services: services.into_iter().map(Qualified).collect(),
        };
        ArtifactsInUse {
            items: self.common.state.with_state(in_use).into_iter().map(item).collect(),
        }
    }

    /// Copy every artifact to a majority of the remaining servers, because the server being removed
    /// may have the last copy.
    fn prepare_removal(self: &Arc<Self>, id: NodeId) -> Result<(), ArtifactError> {
        for (sha256, (size, _)) in self.common.state.with_state(in_use) {
            match self.replicate(&sha256, size, Some(id)) {
                Err(error) if error.reason >= Reason::TooLarge => {
                    let message = format!(
                        "server {id} stays until the others can store its artifacts: {error}"
                    );
                    return Err(ArtifactError::new(error.reason, message));
                }
                // A transfer can fail while the quorum holds, so the removal itself might succeed.
                Err(error)
                    if error.reason == Reason::Unavailable
                        && (id == self.common.node_id || self.size(&sha256).is_none()) =>
                {
                    let message =
                        format!("server {id} stays until the others have its artifacts: {error}");
                    return Err(ArtifactError::new(error.reason, message));
                }
                // This server stays and has a copy, or the artifact is already lost.
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }
}
