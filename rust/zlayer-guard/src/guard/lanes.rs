//! The guard's handling of lanes. A short task costs a process, three pipes, a folder and two lines
//! of the journal, and nothing else.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, lchown};
use std::path::Path;

use super::Guard;
use super::entry::Entry;
use super::spare_folder::SpareFolder;
use crate::policy::Now;
use crate::policy::exit::Reason;
use crate::policy::lane::{Folder, Handed};
use crate::policy::phase::Phase;
use crate::policy::task::{Outcome, TaskEnd};
use crate::sys::process::{OpenFiles, SELF, Start, reap_one};
use crate::sys::start_report::NotStarted;
use crate::sys::tree::Tree;
use crate::wire::message::{CleanFolders, Refusal};

/// Time for which the changes of busy lanes are batched, in milliseconds. Each event wakes the
/// daemon's Python.
const BATCH_MS: u64 = 25;

impl Guard {
    /// Update a lane with its currently assigned tasks.
    pub(super) fn assign_tasks(
        &mut self,
        (name, fence): (&str, u64),
        handed: &Handed,
    ) -> Result<(), Refusal> {
        handed.check().map_err(|text| Refusal::new("bad_request", text))?;
        let Some(lane) = &mut self.find(name, fence)?.replica.lane else {
            return Err(Refusal::new("bad_request", format!("{name}: its spec has no tasks")));
        };
        lane.assign(handed);
        self.refresh(name);
        self.changed(name);
        Ok(())
    }

    /// Watch subfolders of the folder in which a lane's tasks start.
    pub(super) fn watch_folders(&mut self, request: CleanFolders) -> Result<(), Refusal> {
        let CleanFolders { replica: name, fence, root, subfolders, reset, resume } = request;
        let replica = &mut self.find(&name, fence)?.replica;
        if replica.is_ended() {
            return Ok(());
        }
        let Some(lane) = &mut replica.lane else {
            return Err(Refusal::new("bad_request", format!("{name}: its spec has no tasks")));
        };
        if resume {
            lane.folder = Some(Folder::Clean);
        }
        if reset {
            self.folder_watches.reset(fence);
        }
        self.folder_watches.add(fence, &root, subfolders);
        self.refresh(&name);
        self.changed(&name);
        Ok(())
    }

    /// Pause a lane if the task that has just ended has changed the lane's watched folder.
    pub(super) fn check_folder(&mut self, name: &str) {
        if let Some(Entry { replica, .. }) = self.replicas.get_mut(name).map(Box::as_mut)
            && let Some(lane) = replica.lane.as_deref_mut().filter(|lane| lane.folder.is_some())
        {
            lane.note_changes(self.folder_watches.changed(replica.spec.fence));
        }
    }

    /// Reap a task that has already exited, before a stop could mark it as interrupted.
    pub(super) fn reap_exited_task(&mut self, now: Now, name: &str) {
        if let Some(Entry { replica, .. }) = self.replicas.get(name).map(Box::as_ref)
            && let (Some(_), &Phase::Running { pid }) = (&replica.lane, &replica.phase)
            && let Some((_, status, usage)) = reap_one(pid)
        {
            self.children.remove(&pid);
            self.main_ended(now, name, status, usage);
        }
    }

    /// Record a change of a lane. Watchers are notified immediately if the lane can't continue
    /// without them, and otherwise with the next batch.
    pub(super) fn lane_changed(&mut self, now: Now, name: &str) {
        let Some(Entry { replica, spare_tmp, .. }) = self.replicas.get_mut(name).map(Box::as_mut)
        else {
            return;
        };
        if replica.is_ended() || (replica.phase == Phase::Idle && !replica.can_begin_task()) {
            *spare_tmp = None;
            self.lane_changes.names.remove(name);
            return self.changed(name);
        }
        self.lane_changes.names.insert(name.to_owned());
        self.lane_changes.due.get_or_insert(now.boot + BATCH_MS);
    }

    /// Tell watchers about the job replicas (lanes) that have changed, once the delay for batching
    /// those changes has passed.
    pub(super) fn notify_watchers_of_task_progress(&mut self, now: Now) {
        if self.lane_changes.due.take_if(|due| *due <= now.boot).is_some() {
            for name in std::mem::take(&mut self.lane_changes.names) {
                self.changed(&name);
            }
        }
    }
}

impl Entry {
    /// Make the temporary folder of the task that is about to start; return the descriptors of its
    /// caller, if it is interactive.
    pub(super) fn prepare_task(
        &mut self,
        env: &mut BTreeMap<String, String>,
    ) -> Result<Option<[OwnedFd; 3]>, NotStarted> {
        let spec = &self.replica.spec;
        if let Some(path) = self.tmp.take() {
            let failed = |error| NotStarted {
                detail: format!("TMPDIR {path}: {error}"),
                is_transient: true,
            };
            // Don't chown a reused folder: the user already owns it, and may have replaced it with
            // something else.
            let is_new = !self.spare_tmp.take().is_some_and(|spare| spare.move_to(&path));
            if is_new {
                // Fails if the path exists, so another owner's folder is never used or removed.
                DirBuilder::new().mode(0o700).create(&path).map_err(failed)?;
            }
            self.tmp = Some(path.clone());
            let owner = spec.user.as_ref().filter(|_| is_new).map(|user| (user.uid, user.gid));
            owner
                .map_or(Ok(()), |(uid, gid)| lchown(&path, Some(uid), Some(gid)))
                .map_err(failed)?;
        }
        if !spec.tasks.as_ref().is_some_and(|tasks| tasks.interactive) {
            return Ok(None);
        }
        let stdio = self.attached.as_mut().and_then(|attached| {
            env.append(&mut attached.env);
            attached.stdio.take()
        });
        let detail =
            "no caller is attached, and an interactive task does not run without one".into();
        stdio.map(Some).ok_or(NotStarted { detail, is_transient: false })
    }

    /// Remove the temporary folder of the task that has ended. A helper process deletes a non-empty
    /// folder, since the guard must not block.
    pub(super) fn remove_tmp(&mut self, guard_dir: &Path, files: OpenFiles) {
        let Some(path) = self.tmp.take() else { return };
        if self.replica.has_waiting() && self.replica.phase == Phase::Idle {
            let user = self.replica.spec.user.as_ref();
            let uid = user.map_or_else(|| rustix::process::geteuid().as_raw(), |user| user.uid);
            self.spare_tmp = SpareFolder::keep(&path, uid);
        }
        if self.spare_tmp.is_none() && std::fs::remove_dir(&path).is_err() {
            let argv = [SELF, "discard", &guard_dir.to_string_lossy(), &path].map(String::from);
            if let Err(error) = Start::helper(&argv, files).spawn() {
                super::log_line(&format!("{path} stays: {error}"));
            }
        }
    }

    /// Record the task that is about to start as interrupted, in case this guard dies before the
    /// task ends. The next guard must not start it again: it would reuse the same fence, and a
    /// member of a gang would run alone.
    pub(super) fn save_start(&mut self) {
        if let (Some(lane), Some(journal)) = (&self.replica.lane, &mut self.journal)
            && let Some(task) = lane.running()
        {
            journal.append(&Outcome::single(task, TaskEnd::Interrupted, 0), lane);
        }
    }

    /// Save the outcome of the task that has just ended, if one has; return whether it has
    /// succeeded.
    pub(super) fn save_outcome(&mut self) -> bool {
        let (Some(lane), Some(journal)) = (&mut self.replica.lane, &mut self.journal) else {
            return false;
        };
        let Some(outcome) = lane.take_unsaved() else { return false };
        journal.append(&outcome, lane);
        outcome.end == TaskEnd::Succeeded
    }

    /// Whether a task exited on its own and certainly left no process. This check is much cheaper
    /// than listing processes.
    pub(super) fn exited_without_orphans(&self) -> bool {
        self.replica.has_task_exited() && self.tree.as_ref().is_some_and(Tree::has_no_orphans)
    }

    /// Whether the next task can reuse the previous task's cgroup. That requires that no process in
    /// it was killed, because the kernel would keep that state.
    pub(super) fn can_keep_cgroup(&self) -> bool {
        self.replica.phase == Phase::Idle
            && matches!(self.tree, Some(Tree::Cgroup(_)))
            && self.signalled.is_empty()
            && self
                .replica
                .exit
                .as_ref()
                .is_some_and(|exit| matches!(exit.reason, Reason::Code { .. }))
    }
}
