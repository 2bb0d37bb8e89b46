//! The outcomes of a lane on disk, so that the next guard does not run its tasks again.
//!
//! `lanes/<replica>.<run>` holds JSON lines, and the last line about a task wins. The file is never
//! synced: it survives the guard's death, but a crash of the machine may lose its last lines.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::policy::lane::Lane;
use crate::policy::spec::Spec;
use crate::policy::task::Outcome;

const FOLDER: &str = "lanes";

/// Number of lines after which the file is rewritten without the outcomes that the cluster has
/// recorded.
const LINES_MAX: usize = 2_048;

/// Age at which the journal of a lane that never came back is deleted.
const MAX_AGE: Duration = Duration::from_hours(7 * 24);

/// The journal of one lane.
pub(super) struct Journal {
    path: PathBuf,
    /// `None` before the first line and after an error; the next line then starts a new file.
    file: Option<File>,
    lines: usize,
    has_failed: bool,
}

impl Journal {
    /// Return the journal of a replica in the guard's directory; `None` unless the replica is a
    /// lane.
    pub(super) fn for_lane(dir: &Path, spec: &Spec) -> Option<Self> {
        let path = dir.join(FOLDER).join(format!("{}.{}", spec.replica, spec.tasks.as_ref()?.run));
        Some(Self { path, file: None, lines: 0, has_failed: false })
    }

    /// Return the outcomes that an earlier guard wrote, skipping any torn line.
    pub(super) fn read(&self) -> Vec<Outcome> {
        let bytes = fs::read(&self.path).unwrap_or_default();
        let lines = bytes.split(|byte| *byte == b'\n');
        lines.filter_map(|line| serde_json::from_slice(line).ok()).collect()
    }

    /// Save the outcome of the task that has just ended in `lane`, a job's replica that runs tasks
    /// one after another. Tasks continue even if the write fails.
    pub(super) fn append(&mut self, outcome: &Outcome, lane: &Lane) {
        let written = match self.file.take() {
            Some(file) if self.lines < LINES_MAX => write(file, [outcome]),
            _ => self.rewrite(lane).and_then(|file| write(file, [outcome])),
        };
        self.lines += 1;
        if let (Err(error), false) = (&written, self.has_failed) {
            super::log_line(&format!("{}: {error}", self.path.display()));
        }
        self.has_failed = written.is_err();
        self.file = written.ok();
    }

    fn rewrite(&mut self, lane: &Lane) -> io::Result<File> {
        let folder = self.path.parent().unwrap_or(&self.path);
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        // No replica's name begins with a dot.
        let temporary = folder.join(".new");
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&temporary)?;
        let file = write(file, lane.unrecorded())?;
        fs::rename(temporary, &self.path)?;
        self.lines = 0;
        Ok(file)
    }

    /// Delete the journal: the lane is not assigned any more.
    pub(super) fn remove(self) {
        // A lane that has run no task has no file.
        let _ = fs::remove_file(self.path);
    }
}

fn write<'a>(mut file: File, outcomes: impl IntoIterator<Item = &'a Outcome>) -> io::Result<File> {
    let mut text = Vec::new();
    for outcome in outcomes {
        serde_json::to_writer(&mut text, outcome)?;
        text.push(b'\n');
    }
    file.write_all(&text).map(|()| file)
}

/// Delete the old journals in a guard's directory.
pub(super) fn sweep(dir: &Path) {
    for entry in fs::read_dir(dir.join(FOLDER)).into_iter().flatten().flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > MAX_AGE)) {
            // The next guard tries again.
            let _ = fs::remove_file(entry.path());
        }
    }
}
