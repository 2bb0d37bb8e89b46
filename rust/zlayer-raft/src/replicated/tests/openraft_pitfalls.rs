//! Known pitfalls of a log under openraft, with one test each, T1 to T19.
//!
//! Two of them can't be made here, and their tests are those of zlayer-wal: T15 (old frames in
//! recycled blocks: no block is recycled, and batches are chained,
//! `a_misplaced_copy_of_an_older_batch_is_detected`) and T17 (a sync that does nothing: the
//! simulated disk keeps nothing else, `planted_bugs_are_found`).

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Wake, Waker};

use futures_util::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use openraft::{RaftLogReader, RaftSnapshotBuilder, StorageHelper};
use zlayer_core::state::State;
use zlayer_wal::Fs;
use zlayer_wal::sim::{Fault, SimFs, Survive};

use super::gated_fs::SnapshotGate;
use super::rig::{Cluster, PATIENCE, create_token, hash, redeem};
use super::scripted_log::{Progress, SCRIPT, ScriptedLog, entry, history};
use crate::replicated::planted::{PlantedRaftBug, RaftBug};
use crate::replicated::state_machine::adapter::StateMachine;
use crate::replicated::state_machine::core::StateMachineCore;
use crate::replicated::storage::load::load;
use crate::replicated::storage::log_record;
use crate::replicated::storage::log_store::buggy::BuggyLogStore;
use crate::replicated::storage::memory_log::MemoryLog;
use crate::replicated::storage::snapshot_contents::{self, AppliedMeta, SnapshotContents};
use crate::replicated::storage::snapshot_store::SnapshotHandle;
use crate::replicated::types::{SnapshotMeta, StoredMembership, Types, Vote, log_id};
use crate::{ControlLog, Environment, OpenError, ProposeError, WalError};

fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(PATIENCE, test).await.expect("it hangs") })
}

/// Returns whether a check fails when the bug is planted.
fn detects(bug: RaftBug, check: fn(Option<RaftBug>)) -> bool {
    catch_unwind(AssertUnwindSafe(|| check(Some(bug)))).is_err()
}

/// Appends entries and waits until they are durable.
async fn append(life: &mut ScriptedLog, term: u64, range: std::ops::Range<u64>) {
    let (sender, flushed) = Types::oneshot();
    let entries: Vec<_> = range.map(|index| entry(term, index)).collect();
    life.store.append(entries, IOFlushed::signal(sender)).await.unwrap();
    flushed.await.unwrap().unwrap();
}

/// Returns the disk as a power cut leaves it when `write` returns. The sync is held back until
/// `write` waits for it, so a write that does not wait can't pass thanks to a fast disk.
fn cut_power_after(fs: &SimFs, gate: &SnapshotGate, write: impl Future<Output = ()>) -> SimFs {
    gate.hold();
    let disk = run(async {
        let mut write = pin!(write);
        if write.as_mut().now_or_never().is_none() {
            gate.open();
            write.await;
        }
        fs.after_power_cut(Survive::Nothing)
    });
    gate.open();
    disk
}

fn vote_is_durable(bug: Option<RaftBug>) {
    let fs = SimFs::default();
    let gate = SnapshotGate::for_log();
    let mut life = ScriptedLog::open_on(gate.fs(fs.clone()), bug).unwrap();
    for term in 1..20 {
        let save = async { life.store.save_vote(&Vote::new(term, 1)).await.unwrap() };
        let disk = cut_power_after(&fs, &gate, save);
        assert_eq!(ScriptedLog::open(&disk, None).unwrap().contents.vote, Some(Vote::new(term, 1)));
    }
}

#[test]
fn t1_a_vote_is_durable_when_it_is_saved() {
    vote_is_durable(None);
    assert!(detects(RaftBug::VoteNotAwaited, vote_is_durable));
    assert!(detects(RaftBug::VoteBehindEntries, vote_is_durable));
}

fn entries_are_durable(bug: Option<RaftBug>) {
    let fs = SimFs::default();
    let gate = SnapshotGate::for_log();
    let mut life = ScriptedLog::open_on(gate.fs(fs.clone()), bug).unwrap();
    let mut index = 0;
    // Until there are several segments.
    while fs.list(Path::new("/log")).unwrap().iter().filter(|name| name.contains('-')).count() < 4 {
        let disk = cut_power_after(&fs, &gate, append(&mut life, 1, index..index + 3));
        index += 3;
        let there = ScriptedLog::open(&disk, None).unwrap().contents.entries.len() as u64;
        assert_eq!(there, index);
    }
}

#[test]
fn t2_acknowledged_entries_are_durable_across_segments() {
    entries_are_durable(None);
    assert!(detects(RaftBug::AckBeforeDurable, entries_are_durable));
}

/// A waker that records its callback's number on the calling thread. Tasks would show the order in
/// which they were polled, which may differ.
struct RecordingWaker {
    index: u64,
    calls: mpsc::Sender<u64>,
}

impl Wake for RecordingWaker {
    fn wake(self: Arc<Self>) {
        let _ = self.calls.send(self.index);
    }
}

/// Several appends at once, in the middle of which the disk fails: each callback is called once, in order.
fn callbacks_are_called_in_order(bug: Option<RaftBug>) {
    for fault_at in [3, 5, usize::MAX] {
        let fs = SimFs::default();
        let mut life = ScriptedLog::open(&fs, bug).unwrap();
        fs.set_fault(fs.operations().saturating_add(fault_at), Fault::Io);
        let (calls, called) = mpsc::channel();
        let mut last_ok = true;
        for first in [0, 4, 8] {
            let mut results = Vec::new();
            let mut taken = Vec::new();
            for index in first..first + 4 {
                let (sender, mut flushed) = Types::oneshot();
                let waker = Waker::from(Arc::new(RecordingWaker { index, calls: calls.clone() }));
                assert!(flushed.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
                if run(life.store.append([entry(1, index)], IOFlushed::signal(sender))).is_ok() {
                    taken.push(index);
                }
                results.push(flushed);
            }
            let mut order: Vec<_> =
                results.iter().map(|_| called.recv_timeout(PATIENCE).expect("it hangs")).collect();
            // A log that has ended fails an append and its callback at once, maybe ahead of those that it still holds.
            order.retain(|index| taken.contains(index));
            assert_eq!(order, taken, "out of order");
            for mut flushed in results {
                let is_ok = flushed.try_recv().expect("somebody is never told").is_ok();
                assert!(last_ok || !is_ok, "a success behind a failure");
                last_ok = is_ok;
            }
        }
        assert_eq!(last_ok, fault_at == usize::MAX);
    }
}

#[test]
fn t3_callbacks_come_once_and_in_order_with_the_error_at_the_end() {
    callbacks_are_called_in_order(None);
    assert!(detects(RaftBug::AckLost, callbacks_are_called_in_order));
    assert!(detects(RaftBug::AckOutOfOrder, callbacks_are_called_in_order));
}

fn environment(fs: &SimFs) -> Environment {
    Environment { fs: Arc::new(fs.clone()), ..Environment::default() }
}

/// Opens the log and the state machine of a server without openraft.
fn open_log_and_state_machine(fs: &SimFs, bug: Option<RaftBug>) -> (BuggyLogStore, StateMachine) {
    let planted = PlantedRaftBug { bug };
    let loaded = load(&Cluster::empty().options(1), &environment(fs), planted).unwrap();
    let (state_machine, _) = StateMachineCore::new(
        loaded.contents,
        loaded.snapshot_store,
        (u64::MAX, u64::MAX),
        planted,
        zlayer_core::feature_level::LevelRange::OWN,
    );
    (
        BuggyLogStore::new(loaded.wal, loaded.log, 1 << 20, bug),
        StateMachine(Arc::new(state_machine)),
    )
}

/// Returns a snapshot of an empty state, up to an entry.
fn snapshot(term: u64, index: u64) -> (SnapshotMeta, SnapshotHandle) {
    let last = Some(log_id(term, 1, index));
    let members = StoredMembership::new(last, super::scripted_log::members());
    let applied = AppliedMeta { last, members, ..AppliedMeta::default() };
    let state = State::new("zl-test".into());
    let mut body = Vec::new();
    snapshot_contents::write(&mut body, &applied, &state).unwrap();
    let meta = applied.meta();
    (meta, SnapshotHandle::received(body.into(), SnapshotContents { applied, state }))
}

fn snapshots_are_durable(bug: Option<RaftBug>) {
    let fs = SimFs::default();
    let (_store, mut state_machine) = open_log_and_state_machine(&fs, bug);
    let (meta, handle) = snapshot(1, 7);
    run(state_machine.install_snapshot(&meta, handle)).unwrap();
    let read = |fs: &SimFs| {
        let (_store, mut state_machine) =
            open_log_and_state_machine(&fs.after_power_cut(Survive::Nothing), None);
        run(state_machine.applied_state()).unwrap()
    };
    let expected = (meta.last_log_id, meta.last_membership.clone());
    assert_eq!(read(&fs), expected, "one that was installed");
    run(async { state_machine.get_snapshot_builder().await.build_snapshot().await }).unwrap();
    assert_eq!(read(&fs), expected, "one that was made");
}

#[test]
fn t4_a_snapshot_is_durable_when_it_is_installed_or_made() {
    snapshots_are_durable(None);
    assert!(detects(RaftBug::SnapshotNotSaved, snapshots_are_durable));
    assert!(detects(RaftBug::SnapshotWithoutMembers, snapshots_are_durable));
}

/// Return the names of the snapshots on the disk of a server that has ended, and the index that it has purged to.
fn snapshots_and_purged(fs: &SimFs) -> (Vec<String>, u64) {
    let mut names = fs.list(Path::new("/log")).unwrap();
    names.retain(|name| name.contains("snap"));
    names.sort();
    let loaded = load(
        &Cluster::empty().options(1),
        &environment(&fs.after_kill()),
        PlantedRaftBug::default(),
    );
    let purged = loaded.unwrap().log.header.purged;
    (names, purged.map_or(0, |id| id.index))
}

/// A single server makes snapshots and purges; then the newest snapshot is damaged.
fn the_older_snapshot_is_a_fallback(bug: Option<RaftBug>) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let mut cluster = Cluster::empty();
        cluster.snapshot_bytes = 8 << 10;
        cluster.planted = PlantedRaftBug { bug };
        let mut cluster = cluster.formed(1).await;
        let token = cluster.token().await;
        let newest = |cluster: &Cluster| {
            let newest = cluster.server(1).engine_for_test().state_machine.snapshot_store.newest();
            newest.filter(|newest| newest.purge_to > 60)
        };
        let purged = |cluster: &Cluster| {
            let metrics = cluster.server(1).engine_for_test().raft.metrics();
            let purged = metrics.borrow_watched().purged;
            purged.map_or(0, |id| id.index)
        };
        let deadline = tokio::time::Instant::now() + PATIENCE;
        let mut key = 0;
        let mut seen = 0;
        // Stop the server once it has purged everything that its newest snapshot allows. The timing
        // of snapshots varies: if a newer one was being saved at that moment, try again.
        let (before, names) = loop {
            let known = loop {
                match newest(&cluster).filter(|newest| newest.index > seen) {
                    Some(known) if purged(&cluster) >= known.purge_to => break known,
                    Some(_) => tokio::time::sleep(super::rig::POLL_INTERVAL).await,
                    None => {
                        cluster.enrol(token, key).await;
                        key += 1;
                    }
                }
                assert!(tokio::time::Instant::now() < deadline, "nothing is purged");
            };
            seen = known.index;
            let server = cluster.server(1);
            let before = hash(&server);
            server.shutdown();
            cluster.kill(1);
            let (names, purged) = snapshots_and_purged(&cluster.servers[&1].fs);
            let is_newest = names.last().unwrap().contains(&format!("{:020}", known.index));
            if is_newest && purged == known.purge_to {
                break (before, names);
            }
            cluster.restart(1);
        };
        assert_eq!(names.len(), 2);
        let path = Path::new("/log").join(names.last().unwrap());
        cluster.servers[&1].fs.damage(&path, 5_000);
        cluster.restart(1);
        assert_eq!(cluster.converge().await, before);
    });
}

#[test]
fn t5_the_previous_snapshot_replaces_a_damaged_newest_one() {
    the_older_snapshot_is_a_fallback(None);
    assert!(detects(RaftBug::PurgeToNewest, the_older_snapshot_is_a_fallback));
}

/// Truncates another leader's tail, installs a snapshot in its place, and cuts the power.
fn starts_after_truncating(bug: Option<RaftBug>) {
    let fs = SimFs::default();
    let (mut store, mut state_machine) = open_log_and_state_machine(&fs, bug);
    run(async {
        store.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
        let (sender, flushed) = Types::oneshot();
        let entries: Vec<_> = (0..13).map(|index| entry(1, index)).collect();
        store.append(entries, IOFlushed::signal(sender)).await.unwrap();
        flushed.await.unwrap().unwrap();
        store.truncate_after(Some(log_id(1, 1, 3))).await.unwrap();
        let (meta, handle) = snapshot(2, 10);
        state_machine.install_snapshot(&meta, handle).await.unwrap();
    });
    let (mut store, mut state_machine) =
        open_log_and_state_machine(&fs.after_power_cut(Survive::Nothing), None);
    let helper = async {
        StorageHelper::new(&mut store, &mut state_machine).with_id(1).get_initial_state().await
    };
    run(helper).expect("it never starts again");
}

#[test]
fn t6_a_truncation_is_durable_before_a_snapshot_takes_its_place() {
    starts_after_truncating(None);
    assert!(detects(RaftBug::TruncateNotWritten, starts_after_truncating));
}

/// A committed position that is ahead of the entries, as one in a file of its own may be.
fn committed_is_not_believed(bug: Option<RaftBug>) {
    let mut log: MemoryLog = MemoryLog::default();
    let header = log_record::encode_header(
        &log_record::LogHeader { store: 7, ..log_record::LogHeader::default() },
        None,
    );
    log.replay(1, &header).unwrap();
    let entries: Vec<_> = (0..4).map(|index| entry(1, index)).collect();
    for (number, bytes) in
        log_record::encode_entries(&entries, None, 1 << 20).unwrap().iter().enumerate()
    {
        log.replay(number as u64 + 2, bytes).unwrap();
    }
    // A position in the log, one behind its end, and one of another leader at the same index.
    for (committed, expected) in [(log_id(1, 1, 2), 2), (log_id(1, 1, 9), 2), (log_id(2, 1, 3), 2)]
    {
        let vote = log_record::encode_vote(&Vote::new(2, 1), Some(&committed));
        log.replay(9, &vote).unwrap();
        assert_eq!(log.committed_here().map(|id| id.index), Some(expected));
    }
    let fs = SimFs::default();
    let mut life = ScriptedLog::open(&fs, bug).unwrap();
    let read = run(async {
        append(&mut life, 1, 0..4).await;
        life.store.save_committed(Some(log_id(1, 1, 9))).await.unwrap();
        life.store.read_committed().await.unwrap()
    });
    assert_eq!(read, None);
}

#[test]
fn t7_a_committed_position_beyond_the_log_is_ignored() {
    committed_is_not_believed(None);
    assert!(detects(RaftBug::CommittedBelieved, committed_is_not_believed));
}

fn a_truncated_tail_stays_truncated(bug: Option<RaftBug>) {
    // With 10 entries, the truncated entries are in the same segment file as their replacements.
    // With 400, they also fill earlier segment files.
    for length in [10, 400] {
        let fs = SimFs::default();
        let mut life = ScriptedLog::open(&fs, bug).unwrap();
        run(async {
            for at in 0..length / 10 {
                append(&mut life, 1, at * 10..at * 10 + 10).await;
            }
            life.store.truncate_after(Some(log_id(1, 1, 5))).await.unwrap();
            append(&mut life, 2, 6..9).await;
        });
        drop(life);
        let contents =
            ScriptedLog::open(&fs.after_power_cut(Survive::Nothing), None).unwrap().contents;
        let expected: Vec<_> = (0..9).map(|index| (index, if index < 6 { 1 } else { 2 })).collect();
        assert_eq!(contents.entries, expected);
    }
}

#[test]
fn t8_a_truncated_tail_does_not_come_back() {
    a_truncated_tail_stays_truncated(None);
    assert!(detects(RaftBug::TruncateNotWritten, a_truncated_tail_stays_truncated));
}

fn reads_are_never_empty(bug: Option<RaftBug>) {
    let fs = SimFs::default();
    let planted = PlantedRaftBug { bug };
    let loaded = load(&Cluster::empty().options(1), &environment(&fs), planted).unwrap();
    // A message is shorter than one entry.
    let mut store = BuggyLogStore::new(loaded.wal, loaded.log, 16, bug);
    run(async {
        let (sender, flushed) = Types::oneshot();
        let entries: Vec<_> = (0..20).map(|index| entry(1, index)).collect();
        store.append(entries, IOFlushed::signal(sender)).await.unwrap();
        flushed.await.unwrap().unwrap();
        for start in 0..20 {
            let read = store.limited_get_log_entries(start, 20).await.unwrap();
            assert_eq!(read.first().map(|entry| entry.log_id.index), Some(start));
            let all = store.try_get_log_entries(start..20).await.unwrap();
            assert_eq!(all.len() as u64, 20 - start);
        }
        store.purge(log_id(1, 1, 9)).await.unwrap();
        assert!(store.limited_get_log_entries(5, 20).await.is_err(), "a hole was not said");
        assert!(store.limited_get_log_entries(20, 20).await.unwrap().is_empty());
    });
}

#[test]
fn t9_a_read_returns_at_least_one_entry_and_skips_none() {
    reads_are_never_empty(None);
    assert!(detects(RaftBug::LongEntryNotRead, reads_are_never_empty));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn t10_a_failed_sync_is_final_and_reported() {
    let mut cluster = Cluster::with_servers(1).await;
    cluster.token().await;
    let (_, server) = cluster.leader().await;
    let fs = cluster.servers[&1].fs.clone();
    // The next batch takes two operations: a write and a sync.
    fs.set_fault(fs.operations() + 1, Fault::Io);
    let error = server.propose(create_token(77)).await.unwrap_err();
    assert!(matches!(error, ProposeError::Stopped { .. }), "{error:?}");
    let stopped = server.health().stopped.unwrap();
    assert!(stopped.starts_with("sync /log/0000000001-"), "{stopped}");
    assert!(server.propose(create_token(78)).await.is_err());
    assert!(server.confirm_leader().await.is_err());
    server.shutdown();
    // This process can't trust what it would read back.
    let again = cluster.try_start(1);
    assert!(matches!(again, Err(OpenError::Log(WalError::Locked { .. }))));
    cluster.kill(1);
    cluster.restart(1);
    let (_, server) = cluster.leader().await;
    // A leader that was just elected may not have applied all committed entries yet.
    server.confirm_leader().await.unwrap();
    assert!(server.state().with_state(|state| state.token(&super::rig::jti(1)).is_some()));
}

#[test]
fn t11_names_of_segments_and_snapshots_are_durable() {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    assert!(ScriptedLog::open(&fs, None).unwrap().run_script(0, &mut progress));
    let names = |fs: &SimFs| {
        let mut names = fs.list(Path::new("/log")).unwrap();
        names.retain(|name| name.contains('-'));
        names.sort();
        names
    };
    let there = names(&fs);
    assert!(there.len() >= 4, "{there:?}");
    let after = names(&fs.after_power_cut(Survive::Nothing));
    // Removed files may come back, but nothing else may differ.
    assert!(there.iter().all(|name| after.contains(name)), "{there:?} {after:?}");
}

#[test]
fn t12_a_short_write_is_continued() {
    let clean = SimFs::default();
    assert!(ScriptedLog::open(&clean, None).unwrap().run_script(0, &mut Progress::default()));
    for operation in 0..clean.operations() {
        let fs = SimFs::default();
        fs.set_fault(operation, Fault::Short);
        let mut progress = Progress::default();
        let lived = ScriptedLog::open(&fs, None).unwrap().run_script(0, &mut progress);
        assert!(lived, "a short write at {operation} was an error");
        assert_eq!(
            ScriptedLog::open(&fs.after_kill(), None).unwrap().contents,
            history()[SCRIPT.len()]
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn t13_a_full_disk_stops_only_that_server() {
    let mut cluster = Cluster::with_servers(3).await;
    let token = cluster.token().await;
    let (full, server) = cluster.leader().await;
    let fs = cluster.servers[&full].fs.clone();
    fs.set_fault(fs.operations(), Fault::Full);
    // If this command is acknowledged, it must survive.
    let first = server.propose(redeem(token, 1)).await;
    let rest: Vec<_> = cluster.ids().into_iter().filter(|id| *id != full).collect();
    cluster.servers.get_mut(&full).unwrap().server = None;
    cluster.leader_among(&rest).await;
    if let Ok(outcome) = first {
        assert_eq!(cluster.write(&redeem(token, 1)).await, {
            let mut again = outcome;
            if let zlayer_core::command::Outcome::Redeemed { first, .. } = &mut again {
                *first = false;
            }
            again
        });
    }
    cluster.enrol(token, 2).await;
    let stopped = server.health().stopped.unwrap();
    assert!(stopped.contains("/log/"), "{stopped}");
    drop(server);
    // With free space, the server recovers.
    cluster.kill(full);
    cluster.restart(full);
    cluster.converge().await;
}

#[test]
fn t14_zeros_are_no_record() {
    assert!(log_record::decode(&[0; 64]).is_err());
    assert!(log_record::decode(&[]).is_err());
}

#[test]
fn t16_a_directory_has_one_owner() {
    let fs = SimFs::default();
    let options = Cluster::empty().options(1);
    let loaded = load(&options, &environment(&fs), PlantedRaftBug::default()).unwrap();
    let again = load(&options, &environment(&fs), PlantedRaftBug::default());
    assert!(matches!(again, Err(OpenError::Log(WalError::Locked { .. }))));
    drop(loaded);
    let mut other = Cluster::empty().options(2);
    let refused = load(&other, &environment(&fs), PlantedRaftBug::default());
    assert!(matches!(refused, Err(OpenError::Log(WalError::WrongOwner { .. }))));
    other.node_id = 1;
    other.cluster_id = "zl-other".into();
    let refused = load(&other, &environment(&fs), PlantedRaftBug::default());
    assert!(matches!(refused, Err(OpenError::Log(WalError::WrongOwner { .. }))));
}

#[test]
fn t18_saving_the_committed_position_needs_no_disk_operation() {
    let fs = SimFs::default();
    let mut life = ScriptedLog::open(&fs, None).unwrap();
    run(async {
        append(&mut life, 1, 0..100).await;
        let before = fs.operations();
        for index in 0..100 {
            life.store.save_committed(Some(log_id(1, 1, index))).await.unwrap();
        }
        assert_eq!(fs.operations(), before);
        // The next record carries the committed position.
        append(&mut life, 1, 100..101).await;
    });
    drop(life);
    let mut life = ScriptedLog::open(&fs.after_power_cut(Survive::Nothing), None).unwrap();
    assert_eq!(run(life.store.read_committed()).unwrap(), Some(log_id(1, 1, 99)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn t19_a_server_alone_forms_itself_and_comes_back() {
    let mut cluster = Cluster::with_servers(1).await;
    let token = cluster.token().await;
    for key in 0..10 {
        cluster.enrol(token, key).await;
    }
    let before = hash(&cluster.server(1));
    for survive in [Survive::Nothing, Survive::Everything] {
        cluster.cut_power(1, survive);
        cluster.restart(1);
        assert_eq!(cluster.converge().await, before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_waits_for_no_election_timeout_when_it_comes_back() {
    let mut cluster = Cluster::with_servers(1).await;
    let token = cluster.token().await;
    cluster.enrol(token, 1).await;
    let before = hash(&cluster.server(1));
    cluster.cut_power(1, Survive::Nothing);
    // With these timers it would not ask to be elected before the test's timeout.
    cluster.timers.election_min = 4 * PATIENCE;
    cluster.timers.election_max = 8 * PATIENCE;
    cluster.timers.heartbeat = PATIENCE;
    cluster.restart(1);
    let (_, server) = cluster.leader().await;
    server.confirm_leader().await.unwrap();
    assert_eq!(hash(&server), before);
}
