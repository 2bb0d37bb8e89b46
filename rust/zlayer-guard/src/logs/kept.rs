//! The logs of ended replicas: when each expires, and which go first when all logs exceed the cap.
//!
//! The disk is scanned once, when the guard starts. No later operation scans all retained logs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::label::{Label, Loss};
use super::writer::LogWriter;
use super::{directory, fences, files, names};
use crate::policy::Now;
use crate::policy::rotation::over_cap;
use crate::sys::deletion::delete_or_defer;

/// The block size in which file systems allocate space, in bytes.
const BLOCK: u64 = 4_096;

/// Maximum number of logs deleted before the event loop serves replicas again.
const DELETED_MAX: usize = 100;

/// The retention time that means "until the log is released": a century.
pub(crate) const UNTIL_RELEASED_MS: u64 = 36_500 * 86_400_000;

/// The cap divided by this number is reserved for ended logs, and shared equally among the
/// projects.
const RESERVE_SHARE: u64 = 4;

/// Identifies a replica by its fence (a unique number that grows with each new replica) and its
/// name.
type Key = (u64, Rc<str>);

struct EndedLog {
    label: Label,
    /// When it expires, on the boot clock.
    until: u64,
    bytes: u64,
}

/// The ended logs of one project.
#[derive(Default)]
struct ProjectLogs {
    by_end: BTreeSet<(Option<u64>, Key)>,
    bytes: u64,
}

/// The logs of ended replicas.
pub(crate) struct RetainedLogs {
    dir: PathBuf,
    logs: BTreeMap<Key, EndedLog>,
    by_deadline: BTreeSet<(u64, Key)>,
    projects: BTreeMap<String, ProjectLogs>,
    bytes: u64,
}

impl RetainedLogs {
    /// Scan the folder of logs. A replica without a recorded end time counts as having ended now.
    pub(crate) fn scan(dir: PathBuf, now: Now) -> Self {
        let by_deadline = BTreeSet::new();
        let projects = BTreeMap::new();
        let mut kept = Self { dir, logs: BTreeMap::new(), by_deadline, projects, bytes: 0 };
        for replica in names(&kept.dir) {
            for fence in fences(&kept.dir, &replica) {
                let mut log = LogWriter::open(directory(&kept.dir, &replica, fence));
                let label = log.label();
                // An end in the future comes from a clock that was set back.
                let ended = label.ended_unix_ms.map_or(now.unix, |at| at.min(now.unix));
                log.keep(label.keep_ms, Some(ended));
                kept.add(now, &replica, fence, log.label());
            }
        }
        kept
    }

    /// Retain a log for the time given in its label.
    pub(crate) fn add(&mut self, now: Now, replica: &str, fence: u64, label: Label) {
        let age = now.unix.saturating_sub(label.ended_unix_ms.unwrap_or(now.unix));
        let until = now.boot.saturating_add(label.keep_ms.saturating_sub(age));
        let bytes = size(&directory(&self.dir, replica, fence));
        self.insert((fence, replica.into()), EndedLog { label, until, bytes });
    }

    /// Stop tracking a log, because it is being written again.
    pub(crate) fn remove(&mut self, replica: &str, fence: u64) {
        self.take(&(fence, replica.into()));
    }

    /// Delete a log that can no longer be requested, unless its replica set an explicit retention
    /// time.
    pub(crate) fn release(&mut self, replica: &str, fence: u64) {
        let key = (fence, replica.into());
        let open_ended = [UNTIL_RELEASED_MS, Label::default().keep_ms];
        if self.logs.get(&key).is_some_and(|log| open_ended.contains(&log.label.keep_ms)) {
            self.delete(&key);
        }
    }

    /// Return the output that was dropped at the end of a log, if any.
    pub(crate) fn loss(&self, replica: &str, fence: u64) -> Option<Loss> {
        self.logs.get(&(fence, replica.into()))?.label.loss
    }

    /// Return the deadline, replica and fence of each log, for the new executable in an upgrade.
    pub(crate) fn deadlines(&self) -> Vec<(u64, String, u64)> {
        let deadlines = self.by_deadline.iter();
        deadlines.map(|(until, (fence, replica))| (*until, replica.to_string(), *fence)).collect()
    }

    /// Restore the deadlines that were saved before an upgrade.
    pub(crate) fn set_deadlines(&mut self, deadlines: Vec<(u64, String, u64)>) {
        for (until, replica, fence) in deadlines {
            let key = (fence, replica.into());
            if let Some(log) = self.take(&key) {
                self.insert(key, EndedLog { until, ..log });
            }
        }
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        self.by_deadline.first().map(|(until, _)| *until)
    }

    /// Delete some of the logs that have expired.
    pub(crate) fn expire(&mut self, now: u64) {
        let due = self.by_deadline.iter().take_while(|(until, _)| *until <= now).take(DELETED_MAX);
        for key in due.map(|(_, key)| key.clone()).collect::<Vec<_>>() {
            self.delete(&key);
        }
    }

    /// Delete files until all logs fit into `cap` bytes: first from the logs that ended longest
    /// ago, then from the active logs in `live`. Returns false if it has to be called again.
    pub(crate) fn fit(&mut self, cap: u64, live: impl Iterator<Item = PathBuf>) -> bool {
        let live: Vec<PathBuf> = live.collect();
        let reserved = self.reserve_per_project(cap, &live);
        let live: Vec<_> = live.iter().map(|dir| files(dir)).collect();
        let lengths: Vec<Vec<u64>> =
            live.iter().map(|files| files.iter().map(|file| file.length).collect()).collect();
        let available = cap.saturating_sub(lengths.iter().flatten().sum());
        for _ in 0..DELETED_MAX {
            let large = self.projects.values().filter(|project| project.bytes > reserved);
            match large.filter_map(|project| project.by_end.first()).min() {
                Some((_, key)) if self.bytes > available => self.shorten(&key.clone()),
                _ => {
                    for (files, count) in
                        live.iter().zip(over_cap(&lengths, cap.saturating_sub(self.bytes)))
                    {
                        for file in &files[..count] {
                            // What can't be deleted is tried again next time.
                            let _ = fs::remove_file(&file.path);
                        }
                    }
                    return true;
                }
            }
        }
        false
    }

    /// Return how many bytes of ended logs each project may keep, however much other projects
    /// write.
    fn reserve_per_project(&self, cap: u64, live: &[PathBuf]) -> u64 {
        let replicas = live.iter().filter_map(|dir| dir.parent()?.file_name()?.to_str());
        let projects: BTreeSet<&str> =
            replicas.map(project_name).chain(self.projects.keys().map(String::as_str)).collect();
        if projects.len() > 1 { cap / RESERVE_SHARE / projects.len() as u64 } else { 0 }
    }

    /// Delete the oldest file of a log, or the whole log if it has only one file.
    fn shorten(&mut self, key: &Key) {
        let dir = directory(&self.dir, &key.1, key.0);
        match &files(&dir)[..] {
            [oldest, _, ..] if fs::remove_file(&oldest.path).is_ok() => {
                if let Some(log) = self.take(key) {
                    self.insert(key.clone(), EndedLog { bytes: size(&dir), ..log });
                }
            }
            _ => self.delete(key),
        }
    }

    fn delete(&mut self, key: &Key) {
        self.take(key);
        // If deletion fails, the next guard finds the log again. The replica's folder stays if it
        // has another log.
        let guard_dir = self.dir.parent().unwrap_or(&self.dir);
        let _ = delete_or_defer(guard_dir, &directory(&self.dir, &key.1, key.0));
        let _ = fs::remove_dir(self.dir.join(&*key.1));
    }

    fn insert(&mut self, key: Key, log: EndedLog) {
        self.take(&key);
        self.bytes += log.bytes;
        self.by_deadline.insert((log.until, key.clone()));
        let project = self.projects.entry(project_name(&key.1).to_owned()).or_default();
        project.bytes += log.bytes;
        project.by_end.insert((log.label.ended_unix_ms, key.clone()));
        self.logs.insert(key, log);
    }

    fn take(&mut self, key: &Key) -> Option<EndedLog> {
        let log = self.logs.remove(key)?;
        self.bytes -= log.bytes;
        self.by_deadline.remove(&(log.until, key.clone()));
        let project = self.projects.get_mut(project_name(&key.1))?;
        project.bytes -= log.bytes;
        project.by_end.remove(&(log.label.ended_unix_ms, key.clone()));
        if project.by_end.is_empty() {
            self.projects.remove(project_name(&key.1));
        }
        Some(log)
    }
}

/// Return the project of a replica such as `vision..train.3.17`; empty for the default one.
fn project_name(replica: &str) -> &str {
    replica.split_once("..").map_or("", |(project, _)| project)
}

/// Return the space that a log takes with its two folders, so that the cap also bounds the number
/// of small logs.
fn size(dir: &Path) -> u64 {
    2 * BLOCK + files(dir).iter().map(|file| file.length.next_multiple_of(BLOCK)).sum::<u64>()
}
