//! Kills the processes that earlier guards left, and adopts the replicas whose processes survive
//! SIGKILL.
//!
//! The kernel may block a killed process until its file system responds, and the process keeps its
//! ports, devices and files meanwhile. Its replica is listed as `killing` for that long, so that it
//! does not run twice while other replicas can start.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Guard;
use super::entry::Entry;
use crate::logs::directory;
use crate::logs::writer::LogWriter;
use crate::policy::replica::Replica;
use crate::policy::spec::check_name;
use crate::sys::cgroup::Subtree;
use crate::sys::clock::now;
use crate::sys::process_table::{self, Process};
use crate::sys::tree::{Session, Tree};
use crate::sys::{marks, process};

/// How long a new guard waits for killed processes to exit before it starts anyway, in
/// milliseconds.
const SWEEP_MS: u64 = 3_000;

/// The file that lists the earlier guards that still had processes at the last sweep.
const FILE: &str = "earlier.json";

/// The processes that are left, by the name and the fence of their replica.
pub(super) type Survivors = BTreeMap<(String, u64), Tree>;

/// A guard that previously owned the directory.
#[derive(Serialize, Deserialize)]
pub(super) struct EarlierGuard {
    pub(super) instance: String,
    /// Empty if that guard had no cgroup.
    pub(super) cgroup: PathBuf,
}

impl EarlierGuard {
    fn marked(&self) -> Vec<Process> {
        let own_pid = std::process::id() as i32;
        let mark = [format!("ZLAYER_GUARD={}", self.instance)];
        let processes = process_table::all().into_values();
        processes
            .filter(|process| {
                process.pid != own_pid && process.state != 'Z' && marks::has_all(*process, &mark)
            })
            .collect()
    }

    /// Kill its processes; return whether there were any.
    fn kill(&self) -> bool {
        let is_gone = Subtree::destroy(&self.cgroup);
        let marked = self.marked();
        marked.iter().copied().for_each(process_table::kill);
        !(is_gone && marked.is_empty())
    }

    fn survivors(&self) -> Survivors {
        let mut by_replica: BTreeMap<_, Vec<Process>> = BTreeMap::new();
        for process in self.marked() {
            if let Some(replica) = replica_of_process(process) {
                by_replica.entry(replica).or_default().push(process);
            }
        }
        let mut survivors = Survivors::new();
        for ((name, fence), members) in by_replica {
            let marks = process::marks(&self.instance, &name, fence);
            survivors.extend(
                Session::from_members(&members, marks)
                    .map(|session| ((name, fence), Tree::Session(session))),
            );
        }
        for mut group in Subtree::groups(&self.cgroup) {
            // A child that was killed before it started its program holds no ports or devices.
            let pids = group.pids();
            let has_only_starts =
                !pids.is_empty() && pids.into_iter().all(process_table::runs_guard);
            if !has_only_starts && !group.is_empty() {
                survivors.extend(
                    replica_of_group(&group.path).map(|replica| (replica, Tree::Cgroup(group))),
                );
            }
        }
        survivors
    }
}

fn replica_of_process(process: Process) -> Option<(String, u64)> {
    let marks = marks::for_process(process);
    let value = |prefix: &str| marks.iter().find_map(|mark| mark.strip_prefix(prefix));
    let name = value("ZLAYER_REPLICA=").filter(|name| check_name(name).is_ok())?;
    Some((name.to_owned(), value("ZLAYER_FENCE=")?.parse().ok()?))
}

/// The cgroup of a run is named `REPLICA.FENCE.RUN`.
fn replica_of_group(path: &Path) -> Option<(String, u64)> {
    let (name, fence) = path.file_stem()?.to_str()?.rsplit_once('.')?;
    Some((name.to_owned(), fence.parse().ok()?))
}

/// Kill the processes that the directory's earlier guards left; return those that do not exit.
pub(super) fn sweep(dir: &Path, last: EarlierGuard) -> Survivors {
    let file = dir.join(FILE);
    let mut guards: Vec<EarlierGuard> =
        serde_json::from_slice(&fs::read(&file).unwrap_or_default()).unwrap_or_default();
    if !last.instance.is_empty() && guards.iter().all(|guard| guard.instance != last.instance) {
        guards.push(last);
    }
    let began = now().boot;
    while now().boot < began + SWEEP_MS {
        guards.retain(EarlierGuard::kill);
        if guards.is_empty() {
            let _ = fs::remove_file(file);
            return Survivors::new();
        }
        std::thread::sleep(Duration::from_millis(10 + (now().boot - began) / 10));
    }
    if let Err(error) = fs::write(&file, serde_json::to_vec(&guards).unwrap_or_default()) {
        super::log_line(&format!("{}: {error}", file.display()));
    }
    guards.iter().flat_map(EarlierGuard::survivors).collect()
}

impl Guard {
    /// List these replicas until their processes have ended.
    pub(super) fn list_survivors(&mut self, survivors: Survivors) -> serde_json::Result<()> {
        for ((name, fence), tree) in survivors {
            super::log_line(&format!("{name}: its processes under an earlier guard do not end"));
            self.kept.remove(&name, fence);
            let log = LogWriter::open(directory(&self.logs_dir(), &name, fence));
            let logs = json!({"keep_stopped_ms": log.label().keep_ms});
            // Parse from text like any other spec: a second deserializer would enlarge the
            // executable.
            let spec =
                json!({"replica": name, "fence": fence, "argv": [], "logs": logs}).to_string();
            let replica = Replica::survivor(now(), serde_json::from_slice(spec.as_bytes())?);
            self.replicas.insert(name.clone(), Box::new(Entry::new(replica, log, None)));
            self.watch_tree(&name, tree);
            self.refresh(&name);
        }
        Ok(())
    }
}
