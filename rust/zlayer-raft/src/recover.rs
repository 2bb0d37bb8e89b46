//! Recovery of a server whose cluster has permanently lost its majority: its state continues as a cluster of one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use zlayer_core::command::{Command, Entry};

use crate::backup::{BackupError, create_control_dir, remove_unfinished, temporary_path};
use crate::environment::Environment;
use crate::replicated::{ReplicatedLimits, ReplicatedOptions, StoppedLog, Timers, read_stopped};

/// Returns the Raft address of each member that a stopped server knows, by id, its own included.
///
/// # Errors
/// [`BackupError`] if the directory can't be read, if a server has it open, or if it is another cluster's or server's.
pub fn members(
    dir: &Path,
    cluster_id: &str,
    node_id: u64,
) -> Result<BTreeMap<u64, String>, BackupError> {
    read(dir, cluster_id, node_id).map(|log| log.members)
}

fn read(dir: &Path, cluster_id: &str, node_id: u64) -> Result<StoppedLog, BackupError> {
    if !dir.is_dir() {
        return Err(BackupError::unreadable(dir, "holds no control log"));
    }
    let options = ReplicatedOptions {
        dir: dir.to_owned(),
        cluster_id: cluster_id.to_owned(),
        node_id,
        raft_addr: String::new(),
        api_addr: String::new(),
        snapshot_bytes: u64::MAX,
        timers: Timers::default(),
        limits: ReplicatedLimits::default(),
    };
    Ok(read_stopped(&options)?)
}

/// Makes the server the only one of its cluster, with everything that its log holds: the others are removed
/// permanently. Returns the directory to which the former one was renamed; renaming it back undoes the recovery.
///
/// With `is_copy` the directory is older than the cluster's last state, and is resumed as a backup is.
///
/// # Errors
/// [`BackupError`]; the directory is then unchanged.
pub fn recover(
    dir: &Path,
    cluster_id: &str,
    node_id: u64,
    is_copy: bool,
) -> Result<PathBuf, BackupError> {
    let StoppedLog { mut state, mut term, members } = read(dir, cluster_id, node_id)?;
    if !members.contains_key(&node_id) {
        return Err(BackupError::unreadable(dir, "this server is not a member of a cluster"));
    }
    for (id, raft_addr) in members.into_iter().filter(|(id, _)| *id != node_id) {
        // Record the server before removing it, so that its id is never reused even if the leader had not recorded it
        // yet.
        let note = Command::NoteServer { id, raft_addr, api_addr: String::new(), levels: None };
        for command in [note, Command::RemoveServer { id }] {
            let entry = Entry { stamp_ms: state.stamp(), command };
            state.apply(state.entry_index() + 1, &entry);
        }
    }
    let old_dir = dir.with_extension(format!("before-recovery-{}", state.applied_index()));
    if is_copy {
        let resumed = state.resumed(node_id, (Environment::default().clock)());
        state = resumed.map_err(|reason| BackupError::unreadable(dir, reason.to_string()))?;
        // Above all terms of the lost servers, as in `backup::resume`.
        term = term.max(state.applied_index());
    }
    let temporary = temporary_path(dir);
    let created = create_control_dir(&temporary, &state, (cluster_id, node_id), term + 1);
    let moved = created.and_then(|()| {
        fs::rename(dir, &old_dir).map_err(|error| BackupError::io("rename", dir, error))?;
        fs::rename(&temporary, dir).map_err(|error| {
            // Roll back. If that fails too, both directories still exist.
            let _ = fs::rename(&old_dir, dir);
            BackupError::io("make", dir, error)
        })
    });
    if moved.is_err() {
        remove_unfinished(&temporary);
    }
    moved.map(|()| old_dir)
}
