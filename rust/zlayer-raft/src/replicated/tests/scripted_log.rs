//! A scripted run of a server's log: opened, written to, snapshotted, purged, until the disk fails.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::RaftLogReader;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use tokio::sync::oneshot;
use zlayer_core::command::Entry;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_wal::sim::SimFs;
use zlayer_wal::{Fs, WalLimits};

use crate::replicated::encoded_entry::EncodedEntry;
use crate::replicated::planted::{PlantedRaftBug, RaftBug};
use crate::replicated::storage::begin::LoadedLog;
use crate::replicated::storage::load::load;
use crate::replicated::storage::log_store::buggy::BuggyLogStore;
use crate::replicated::storage::snapshot_contents::AppliedMeta;
use crate::replicated::storage::snapshot_store::SnapshotStore;
use crate::replicated::tests::rig::{Cluster, redeem};
use crate::replicated::types::{
    LogEntry, LogId, Membership, Payload, StoredMembership, Types, Vote, log_id,
};
use crate::{Environment, OpenError};

/// Segments of a few records, so that a short run has many.
const SMALL: WalLimits = WalLimits {
    segment_bytes: 4096 + 2048,
    prepare_bytes: 512,
    record_bytes_max: 1 << 20,
    batch_bytes_max: 1 << 20,
    queue_records_max: 1024,
    queue_bytes_max: 4 << 20,
};

/// A step of the script.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    /// Saves a vote for a node in a term.
    Vote(u64, u64),
    /// Appends this many entries of a term.
    Append(u64, u64),
    /// Appends two entries, and does not wait until they are durable.
    AppendAhead(u64),
    /// Truncates the entries after this index.
    Truncate(u64),
    /// Records that the log is committed up to this index.
    Commit(u64),
    /// Makes a snapshot up to this index.
    Snapshot(u64),
    /// Purges up to this index.
    Purge(u64),
}

/// The script that the crash matrix interrupts at every point: two leaders that overwrite each
/// other's entries, over several segments, with snapshots and purges.
pub(super) const SCRIPT: [Step; 34] = [
    Step::Vote(1, 1),
    Step::Append(1, 3),
    Step::Append(1, 2),
    Step::Commit(3),
    Step::AppendAhead(1),
    Step::Append(1, 2),
    Step::Vote(2, 2),
    Step::Truncate(5),
    Step::Append(2, 3),
    Step::Commit(7),
    Step::Append(2, 4),
    Step::Snapshot(7),
    Step::Append(2, 4),
    Step::Commit(14),
    Step::Vote(3, 1),
    Step::Append(3, 4),
    Step::Snapshot(14),
    Step::Purge(7),
    Step::Append(3, 4),
    Step::Truncate(18),
    Step::Vote(4, 2),
    Step::Append(4, 6),
    Step::Commit(22),
    Step::Append(4, 6),
    Step::Snapshot(22),
    Step::Purge(14),
    Step::AppendAhead(4),
    Step::Append(4, 2),
    Step::Append(4, 5),
    Step::Vote(5, 3),
    Step::Append(5, 1),
    Step::Commit(30),
    Step::Snapshot(30),
    Step::Purge(22),
];

/// Contents of a log: the vote, the purged position, and each entry's index and term.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LogContents {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId>,
    pub(super) entries: Vec<(u64, u64)>,
}

impl LogContents {
    fn next(&self) -> u64 {
        let purged = self.purged.map_or(0, |id| id.index + 1);
        self.entries.last().map_or(purged, |(index, _)| index + 1)
    }

    fn append(&mut self, term: u64, count: u64) {
        let next = self.next();
        self.entries.extend((next..next + count).map(|index| (index, term)));
    }

    /// Returns the contents after a step.
    pub(super) fn after(&self, step: Step) -> Self {
        let mut contents = self.clone();
        match step {
            Step::Vote(term, node) => contents.vote = Some(Vote::new(term, node)),
            Step::Append(term, count) => contents.append(term, count),
            Step::AppendAhead(term) => contents.append(term, 2),
            Step::Truncate(after) => contents.entries.retain(|(index, _)| *index <= after),
            Step::Purge(upto) => {
                let at = contents.entries.iter().find(|(index, _)| *index == upto).copied();
                let (_, term) = at.expect("it purges what is there");
                contents.purged = Some(log_id(term, 1, upto));
                contents.entries.retain(|(index, _)| *index > upto);
            }
            Step::Commit(_) | Step::Snapshot(_) => {}
        }
        contents
    }
}

/// Returns the contents before the first step and after each.
pub(super) fn history() -> Vec<LogContents> {
    let mut all = vec![LogContents::default()];
    for step in SCRIPT {
        let before = all.last().unwrap().clone();
        all.push(before.after(step));
    }
    all
}

/// Returns the entry of a term at an index. Its bytes follow from both; the first entry is a membership.
pub(super) fn entry(term: u64, index: u64) -> LogEntry {
    let id = log_id(term, 1, index);
    if index == 0 {
        return LogEntry::new_membership(id, members());
    }
    if index.is_multiple_of(4) {
        return LogEntry::new_blank(id);
    }
    let command = redeem(term, index);
    let encoded = EncodedEntry::new(Entry { stamp_ms: UnixMs(index), command }).unwrap();
    LogEntry { log_id: id, payload: Payload::Normal(encoded) }
}

pub(super) fn members() -> Membership {
    let peers: std::collections::BTreeMap<_, _> = (1..=3)
        .map(|id| (id, crate::Peer { raft_addr: format!("{id}"), ..Default::default() }))
        .collect();
    Membership::new(vec![[1, 2, 3].into()], peers).unwrap()
}

/// An open log.
pub(super) struct ScriptedLog {
    pub(super) store: BuggyLogStore,
    snapshot_store: Arc<SnapshotStore>,
    /// The flush that [`Step::AppendAhead`] has not waited for.
    ahead: Option<oneshot::Receiver<Result<(), std::io::Error>>>,
    pub(super) contents: LogContents,
}

/// Progress of a run.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Progress {
    /// Steps that were acknowledged, or read back and served.
    pub(super) promised: usize,
    /// Steps that were begun.
    pub(super) begun: usize,
}

impl ScriptedLog {
    /// Opens the log, and reads its contents.
    pub(super) fn open(fs: &SimFs, bug: Option<RaftBug>) -> Result<Self, OpenError> {
        Self::open_on(Arc::new(fs.clone()), bug)
    }

    /// As [`Self::open`], on any file system.
    pub(super) fn open_on(fs: Arc<dyn Fs>, bug: Option<RaftBug>) -> Result<Self, OpenError> {
        let environment = Environment {
            fs,
            clock: Arc::new(|| UnixMs(1)),
            limits: SMALL,
            ..Environment::default()
        };
        let options = Cluster::empty().options(1);
        let planted = PlantedRaftBug { bug };
        let LoadedLog { wal, log, snapshot_store, .. } = load(&options, &environment, planted)?;
        let contents = LogContents {
            vote: log.header.vote,
            purged: log.header.purged,
            entries: log
                .range(0..u64::MAX)
                .map(|read| {
                    let index = read.log_id.index;
                    let term = read.log_id.leader_id.term;
                    assert_eq!(*read, entry(term, index), "an entry is not what was appended");
                    (index, term)
                })
                .collect(),
        };
        if let Some(committed) = log.committed_here() {
            assert!(
                committed.index < contents.next(),
                "committed beyond the log: {committed:?} of {contents:?}"
            );
        }
        let store = BuggyLogStore::new(wal, log, 1 << 20, bug);
        Ok(Self { store, snapshot_store, ahead: None, contents })
    }

    /// Runs the script from step `from` until an error. Returns whether it reached the end.
    pub(super) fn run_script(&mut self, from: usize, progress: &mut Progress) -> bool {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            for (at, step) in SCRIPT.iter().enumerate().skip(from) {
                progress.begun = progress.begun.max(at + 1);
                match self.step(*step).await {
                    Ok(true) => progress.promised = at + 1,
                    // This step is durable when a later one is.
                    Ok(false) => {}
                    Err(_) => return false,
                }
            }
            true
        })
    }

    /// Takes one step. Returns whether it is durable now.
    async fn step(&mut self, step: Step) -> Result<bool, std::io::Error> {
        let next = self.contents.next();
        let taken = match step {
            Step::Vote(term, node) => {
                self.store.save_vote(&Vote::new(term, node)).await?;
                true
            }
            Step::Append(term, count) => {
                let flushed = self.append(term, next..next + count).await?;
                flushed.await.expect("a callback was dropped")?;
                if let Some(mut ahead) = self.ahead.take() {
                    ahead.try_recv().expect("a later entry was durable before an earlier one")?;
                }
                true
            }
            Step::AppendAhead(term) => {
                self.ahead = Some(self.append(term, next..next + 2).await?);
                false
            }
            Step::Truncate(after) => {
                let term =
                    self.contents.entries.iter().find(|(index, _)| *index == after).unwrap().1;
                self.store.truncate_after(Some(log_id(term, 1, after))).await?;
                true
            }
            Step::Commit(index) => {
                let term = self.contents.entries.iter().find(|(at, _)| *at == index).unwrap().1;
                self.store.save_committed(Some(log_id(term, 1, index))).await?;
                false
            }
            Step::Snapshot(index) => {
                let term = self.contents.entries.iter().find(|(at, _)| *at == index).unwrap().1;
                let applied = AppliedMeta {
                    last: Some(log_id(term, 1, index)),
                    members: StoredMembership::new(Some(log_id(1, 1, 0)), members()),
                    retired: BTreeSet::new(),
                };
                // A failed snapshot would be tried again, and nothing is purged until then.
                self.snapshot_store
                    .save_state(&applied, &State::new("zl-test".into()), &|_| Ok(()))
                    .map_err(|error| std::io::Error::other(error.to_string()))?;
                false
            }
            Step::Purge(index) => {
                let saved = self.snapshot_store.newest().map_or(0, |stored| stored.index);
                assert!(index <= saved, "the script purges what a snapshot stands for");
                let term = self.contents.entries.iter().find(|(at, _)| *at == index).unwrap().1;
                self.store.purge(log_id(term, 1, index)).await?;
                false
            }
        };
        self.contents = self.contents.after(step);
        Ok(taken)
    }

    async fn append(
        &mut self,
        term: u64,
        range: std::ops::Range<u64>,
    ) -> Result<oneshot::Receiver<Result<(), std::io::Error>>, std::io::Error> {
        let (sender, flushed) = Types::oneshot();
        let entries: Vec<_> = range.clone().map(|index| entry(term, index)).collect();
        self.store.append(entries, IOFlushed::signal(sender)).await?;
        let readable = self.store.try_get_log_entries(range.clone()).await?;
        assert_eq!(readable.len() as u64, range.end - range.start, "not readable at once");
        Ok(flushed)
    }
}
