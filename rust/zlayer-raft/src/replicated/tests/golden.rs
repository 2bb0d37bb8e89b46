//! Golden files: what each released feature level has written, byte for byte. This version reads all of them.
//!
//! `golden/level-N/` holds what the version whose highest level is N writes. `ZLAYER_WRITE_GOLDEN=1 cargo test -p
//! zlayer-raft golden` adds the files that are missing, after a new level or format; a file that is there is never
//! changed, since clusters have such bytes on their disks.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use openraft::raft::AppendEntriesRequest;
use zlayer_core::command::{Command, Entry};
use zlayer_core::feature_level::{LevelRange, MAX, MIN};
use zlayer_core::record::Value;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;

use super::rig::{create_token, redeem};
use super::scripted_log::{entry, members};
use crate::codec::{self, SingleVoterRecord};
use crate::replicated::byte_codec::ByteReader;
use crate::replicated::rpc::envelope::Envelope;
use crate::replicated::rpc::messages;
use crate::replicated::rpc::transport::RequestKind;
use crate::replicated::storage::log_record::{self, LogHeader, LogRecord};
use crate::replicated::storage::snapshot_contents::{self, AppliedMeta};
use crate::replicated::types::{LogEntry, Payload, StoredMembership, Types, Vote, log_id};

const CLUSTER: &str = "zl-test";

fn folder(level: u32) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("src/replicated/tests/golden")
        .join(format!("level-{level}"))
}

/// Commands of level 1, so that every version can apply them.
fn state() -> State {
    let mut state = State::new(CLUSTER.into());
    let key = || "config/a".to_owned();
    let commands = [
        create_token(1),
        redeem(1, 1),
        Command::Put { key: key(), value: Value(vec![0, 255]), if_revision: None },
        Command::NoteServer {
            id: 1,
            raft_addr: "10.0.0.1:3671".into(),
            api_addr: "10.0.0.1:3669".into(),
            levels: Some(LevelRange { min: 1, max: 1 }),
        },
        Command::AcquireLock {
            name: "jobs/a".into(),
            holder: "0123456789abcdef0123456789abcdef".into(),
            owner: "me".into(),
            ttl_ms: 10_000,
            queue: false,
        },
    ];
    for (index, command) in (1..).zip(commands) {
        state.apply(index, &Entry { stamp_ms: UnixMs(1_000 + index), command });
    }
    state
}

fn envelope() -> Envelope {
    Envelope {
        kind: RequestKind::Append,
        cluster_id: CLUSTER.into(),
        from: 3,
        from_store: 30,
        to: 1,
        to_store: 10,
    }
}

fn applied() -> AppliedMeta {
    let last = Some(log_id(2, 1, 5));
    AppliedMeta { last, members: StoredMembership::new(last, members()), retired: [7].into() }
}

fn append() -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        vote: Vote::new_committed(7, 3),
        prev_log_id: None,
        leader_commit: Some(log_id(6, 2, 5)),
        entries: (0..6).map(|index| entry(2, index)).collect(),
    }
}

fn header() -> LogHeader {
    LogHeader { store: 77, vote: Some(Vote::new(4, 1)), purged: Some(log_id(1, 1, 3)) }
}

/// What this version writes, by file name.
fn written() -> BTreeMap<&'static str, Vec<u8>> {
    let committed = Some(log_id(3, 2, 9));
    let record = Entry { stamp_ms: UnixMs(5), command: redeem(1, 2) };
    let mut snapshot = Vec::new();
    snapshot_contents::write(&mut snapshot, &applied(), &state()).unwrap();
    let request = envelope().seal(|put| messages::put_append(put, &append(), &[(3, 9)])).unwrap();
    let entries = log_record::encode_entries(&append().entries, committed.as_ref(), 1 << 20);
    [
        ("single-entry", codec::encode_entry(&record).unwrap()),
        ("single-election", codec::encode_election(4).unwrap()),
        ("single-snapshot", codec::encode_snapshot(4, &state()).unwrap()),
        ("log-entries", entries.unwrap().remove(0)),
        ("log-vote", log_record::encode_vote(&Vote::new(9, 2), committed.as_ref())),
        ("log-truncate", log_record::encode_truncate(Some(&log_id(1, 2, 3)), None)),
        ("log-header", log_record::encode_header(&header(), None)),
        ("snapshot", snapshot),
        ("append-request", request.to_vec()),
    ]
    .into()
}

/// Decodes a file of any level, and compares it with the values that were written.
fn check(name: &str, bytes: &[u8]) {
    let record = || log_record::decode(bytes).unwrap().0;
    match name {
        "single-entry" => {
            let SingleVoterRecord::Entry(entry) = codec::decode_record(bytes).unwrap() else {
                panic!("another record")
            };
            assert_eq!((entry.stamp_ms, entry.command), (UnixMs(5), redeem(1, 2)));
        }
        "single-election" => {
            let elected = SingleVoterRecord::Elected { term: 4 };
            assert_eq!(codec::decode_record(bytes).unwrap(), elected);
        }
        "single-snapshot" => {
            let body = codec::decode_snapshot(bytes).unwrap();
            assert_eq!((body.term, body.state.hash()), (4, state().hash()));
        }
        "log-entries" => {
            let LogRecord::Entries(entries) = record() else { panic!("another record") };
            assert_eq!(entries.len(), 6);
            assert_eq!(commands(&entries), commands(&append().entries));
        }
        "log-vote" => assert_eq!(record(), LogRecord::Vote(Vote::new(9, 2))),
        "log-truncate" => assert_eq!(record(), LogRecord::Truncate(Some(log_id(1, 2, 3)))),
        "log-header" => assert_eq!(record(), LogRecord::Header(header())),
        "snapshot" => {
            let contents = snapshot_contents::decode(bytes, CLUSTER).unwrap();
            assert_eq!(contents.applied, applied());
            assert_eq!(contents.state.hash(), state().hash());
        }
        "append-request" => {
            let (opened, body) = Envelope::open(Bytes::copy_from_slice(bytes)).unwrap();
            assert_eq!(opened, envelope());
            let read = messages::get_append(&mut ByteReader(&body), LevelRange::OWN);
            let (read, acknowledged) = read.unwrap();
            assert_eq!((read.vote, acknowledged), (append().vote, vec![(3, 9)]));
            assert_eq!(commands(&read.entries), commands(&append().entries));
        }
        other => panic!("no reader of {other}"),
    }
}

fn commands(entries: &[LogEntry]) -> Vec<Option<Entry>> {
    let command = |entry: &LogEntry| match &entry.payload {
        Payload::Normal(command) => Some(command.take().unwrap()),
        _ => None,
    };
    entries.iter().map(command).collect()
}

#[test]
fn this_version_writes_the_same_bytes_as_its_golden_files() {
    let level_dir = folder(MAX);
    for (name, bytes) in written() {
        let path = level_dir.join(name);
        if !path.exists() && std::env::var_os("ZLAYER_WRITE_GOLDEN").is_some() {
            fs::create_dir_all(&level_dir).unwrap();
            fs::write(&path, &bytes).unwrap();
        }
        let kept = fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        assert!(
            kept == bytes,
            "{name} is written differently than before: a change of a format needs a new feature level"
        );
    }
}

#[test]
fn golden_files_of_every_supported_level_can_be_read() {
    let mut read = 0;
    for level in MIN..=MAX {
        // A level without a folder was never the highest of a released version.
        for file in fs::read_dir(folder(level)).into_iter().flatten() {
            let path = file.unwrap().path();
            check(path.file_name().unwrap().to_str().unwrap(), &fs::read(&path).unwrap());
            read += 1;
        }
    }
    assert!(read >= written().len(), "{read}");
}
