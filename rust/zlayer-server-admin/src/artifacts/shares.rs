//! Keeps the artifacts and outputs of one project from taking all of a server's disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use zlayer_core::state::share_of_disk;
use zlayer_net::artifacts::error::{ArtifactError, Reason};

use super::state::{Artifacts, SPARE_BYTES};

impl Artifacts {
    /// Check that a project may upload a file of this size.
    ///
    /// # Errors
    /// The file would exceed the project's share of the disk.
    pub async fn check_project_disk_share(
        self: &Arc<Self>,
        project: &str,
        size: u64,
    ) -> Result<(), ArtifactError> {
        let project = project.to_owned();
        self.on_thread(move |this| this.check_share(&project, size)).await
    }

    /// Reject a file that fits on the disk, but would leave too little space for the other
    /// projects.
    pub(super) fn check_share(&self, project: &str, size: u64) -> Result<(), ArtifactError> {
        let mut folders = self.folder.ancestors();
        let Some(disk) = folders.find_map(|folder| rustix::fs::statvfs(folder).ok()) else {
            return Ok(());
        };
        let free = disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(SPARE_BYTES);
        let used = disk.f_blocks.saturating_sub(disk.f_bfree).saturating_mul(disk.f_frsize);
        let fits = |held: u64| held.saturating_add(size) <= share_of_disk(held, free);
        let is_alone = || self.common.state.with_state(|state| state.projects().nth(1).is_none());
        // A file that does not fit at all gets the error of a full disk.
        if size > free || fits(used) || is_alone() {
            return Ok(());
        }
        let held = self.project_bytes(project);
        if fits(held) {
            return Ok(());
        }
        let message = format!(
            "project {project} has {held} bytes of artifacts and outputs, and {size} more would leave too little of the disk of server {} for other projects: remove jobs that have ended, or add space",
            self.common.node_id
        );
        Err(ArtifactError::new(Reason::Disk, message))
    }

    fn project_bytes(&self, project: &str) -> u64 {
        let files: BTreeMap<String, Option<u64>> = self.common.state.with_state(|state| {
            state.artifacts_of(project).map(|(sha256, size)| (sha256.to_owned(), size)).collect()
        });
        files.iter().filter_map(|(sha256, size)| size.or_else(|| self.size(sha256))).sum()
    }
}
