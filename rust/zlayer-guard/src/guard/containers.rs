//! The guard's handling of replicas in containers. Their main process is a launcher: see
//! `crate::container`.

use std::fs;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::Guard;
use super::entry::Entry;
use crate::policy::exit::Reason;
use crate::sys::process::{OpenFiles, SELF, Start};

impl Guard {
    /// Start deleting the folders of all containers; return the pid of the helper process. No
    /// container may be running.
    pub(super) fn discard_containers(&self) -> Option<i32> {
        let entries = fs::read_dir(self.settings.dir.join("containers")).ok()?;
        let folders: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        discard(&self.settings.dir, &folders, self.files)
    }
}

impl Entry {
    /// If the program never started, record the launcher's failure as the cause of the run's end.
    pub(super) fn record_failed_launch(&mut self) {
        let container = self.replica.spec.container.as_ref();
        let Some(container) = container.filter(|container| !container.started_link().is_symlink())
        else {
            return;
        };
        let text = fs::read(container.failure_file()).unwrap_or_default();
        let detail = "its container could not be made: see its log, and the disk".into();
        let reason = serde_json::from_slice(&text).unwrap_or(Reason::Machine { detail });
        self.replica.cause.get_or_insert(reason);
    }

    /// Begin to delete the container of the run that has ended.
    pub(super) fn discard_container(&self, guard_dir: &Path, files: OpenFiles) {
        if let Some(container) = &self.replica.spec.container {
            discard(guard_dir, std::slice::from_ref(&container.folder), files);
        }
    }
}

/// Rename the folders now to free their names, and delete them in a helper process, since the guard
/// must not block.
fn discard(guard_dir: &Path, folders: &[PathBuf], files: OpenFiles) -> Option<i32> {
    let mut argv = vec![SELF.to_owned(), "discard".to_owned(), guard_dir.display().to_string()];
    argv.extend(folders.iter().filter(|folder| folder.exists()).map(|folder| set_aside(folder)));
    argv.get(3)?;
    let mut start = Start::helper(&argv, files);
    start.stderr = std::io::stderr().as_fd().try_clone_to_owned().ok();
    start.spawn().inspect_err(|error| super::log_line(&error.detail)).ok().map(|(pid, _)| pid)
}

fn set_aside(folder: &Path) -> String {
    // A folder that an earlier guard has set aside keeps its name, which may have been reported.
    if folder.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")) {
        return folder.to_string_lossy().into_owned();
    }
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    let aside = folder.with_file_name(format!(".{now}"));
    let path = if fs::rename(folder, &aside).is_ok() { &aside } else { folder };
    path.to_string_lossy().into_owned()
}
