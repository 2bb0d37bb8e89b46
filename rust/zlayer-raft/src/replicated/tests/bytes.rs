//! Tests of the byte formats: values are read back as they were, and anything else is refused without a panic.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest};
use proptest::prelude::*;
use zlayer_core::feature_level::LevelRange;

use super::scripted_log::{entry, members};
use crate::replicated::byte_codec::{ByteReader, ByteWriter};
use crate::replicated::rpc::envelope::{self, Envelope};
use crate::replicated::rpc::messages::{self, Piece};
use crate::replicated::rpc::transport::RequestKind;
use crate::replicated::storage::log_record::{self, LogHeader, LogRecord};
use crate::replicated::storage::snapshot_contents;
use crate::replicated::types::{SnapshotMeta, StoredMembership, Types, Vote, log_id};

fn append_request(count: u64) -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        vote: Vote::new_committed(7, 3),
        prev_log_id: None,
        leader_commit: Some(log_id(6, 2, 5)),
        entries: (0..count).map(|index| entry(2, index)).collect(),
    }
}

#[test]
fn records_are_read_back() {
    let committed = Some(log_id(3, 2, 9));
    let entries: Vec<_> = (0..40).map(|index| entry(5, index)).collect();
    let records = log_record::encode_entries(&entries, committed.as_ref(), 1_000).unwrap();
    assert!(records.len() > 3, "{} records", records.len());
    let mut read = Vec::new();
    for bytes in &records {
        let (LogRecord::Entries(some), at) = log_record::decode(bytes).unwrap() else {
            panic!("others")
        };
        assert_eq!(at, committed);
        read.extend(some);
    }
    assert_eq!(read, entries);
    let header =
        LogHeader { store: 77, vote: Some(Vote::new(4, 1)), purged: Some(log_id(1, 1, 3)) };
    let bytes = log_record::encode_header(&header, None);
    assert_eq!(log_record::decode(&bytes).unwrap(), (LogRecord::Header(header), None));
    let vote = Vote::new_committed(9, 2);
    let bytes = log_record::encode_vote(&vote, committed.as_ref());
    assert_eq!(log_record::decode(&bytes).unwrap(), (LogRecord::Vote(vote), committed));
    for after in [None, Some(log_id(1, 2, 3))] {
        let bytes = log_record::encode_truncate(after.as_ref(), None);
        assert_eq!(log_record::decode(&bytes).unwrap(), (LogRecord::Truncate(after), None));
    }
}

#[test]
fn messages_are_read_back() {
    let envelope = Envelope {
        kind: RequestKind::Append,
        cluster_id: "zl-test".into(),
        from: 3,
        from_store: 30,
        to: 1,
        to_store: 10,
    };
    let request = append_request(9);
    let sealed = envelope.seal(|put| messages::put_append(put, &request, &[(3, 9)])).unwrap();
    let (opened, body) = Envelope::open(sealed).unwrap();
    assert_eq!(opened, envelope);
    let (read, acknowledged) =
        messages::get_append(&mut ByteReader(&body), LevelRange::OWN).unwrap();
    assert_eq!(acknowledged, [(3, 9)]);
    assert_eq!((read.vote, read.prev_log_id), (request.vote, request.prev_log_id));
    assert_eq!((read.leader_commit, read.entries), (request.leader_commit, request.entries));
    let results = [
        Ok(None),
        Ok(Some(log_id(1, 2, 3))),
        Err(AppendError::Conflict { log_id: log_id(3, 2, 1), hint: None }),
        Err(AppendError::HigherVote(Vote::new(8, 8))),
    ];
    for result in results {
        let answer = envelope::answer(|put| messages::put_appended(put, &result));
        assert_eq!(envelope::read_answer(&answer, messages::get_appended), Ok(result));
    }
    // Without this flag, a leadership is never handed over.
    let leader = Vote::new_committed(4, 1);
    for transfer_from in [Some(leader), None] {
        let mut request = VoteRequest::<Types>::new(Vote::new(5, 4), Some(log_id(4, 4, 4)));
        request.leadership_transfer_from = transfer_from;
        let mut put = ByteWriter::default();
        messages::put_vote(&mut put, &request);
        assert_eq!(messages::get_vote(&mut ByteReader(&put.0), leader).unwrap(), request);
        let delayed = messages::get_vote(&mut ByteReader(&put.0), Vote::new_committed(5, 2));
        assert_eq!(delayed.unwrap().leadership_transfer_from, None);
    }
    let last = Some(log_id(2, 1, 50));
    let meta =
        SnapshotMeta { last_log_id: last, last_membership: StoredMembership::new(last, members()) };
    let data = Bytes::from_static(b"piece");
    let piece = Piece { vote: Vote::new_committed(2, 1), meta, length: 5, crc: 9, offset: 0, data };
    let mut put = ByteWriter::default();
    messages::put_piece(&mut put, &piece).unwrap();
    let read = messages::get_piece(&put.0.into()).unwrap();
    assert_eq!((read.meta, read.data, read.crc), (piece.meta, piece.data, piece.crc));
}

#[test]
fn a_gap_in_the_entries_is_refused() {
    let mut request = append_request(5);
    request.entries.remove(2);
    let mut put = ByteWriter::default();
    messages::put_append(&mut put, &request, &[]).unwrap();
    assert!(messages::get_append(&mut ByteReader(&put.0), LevelRange::OWN).is_err());
}

/// Decodes bytes as every format.
fn read_as_anything(bytes: &[u8]) {
    let shared = Bytes::copy_from_slice(bytes);
    let _ = log_record::decode(bytes);
    let _ = snapshot_contents::decode(bytes, "zl-test");
    let _ = Envelope::open(shared.clone());
    let _ = messages::get_append(&mut ByteReader(bytes), LevelRange::OWN);
    let _ = messages::get_vote(&mut ByteReader(bytes), Vote::new(u64::MAX, 1));
    let _ = messages::get_transfer(&mut ByteReader(bytes));
    let _ = messages::get_piece(&shared);
    let _ = envelope::read_answer(bytes, messages::get_appended);
    let _ = envelope::read_answer(bytes, messages::get_voted);
    let _ = envelope::read_answer(bytes, messages::get_transfer_response);
    let _ = envelope::read_answer(bytes, messages::get_piece_answer);
    let _ = envelope::read_answer(bytes, messages::get_read_index);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn nonsense_is_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        read_as_anything(&bytes);
    }

    #[test]
    fn a_corrupted_or_truncated_message_causes_no_panic(
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
        length in any::<prop::sample::Index>(),
    ) {
        let entries: Vec<_> = (0..6).map(|index| entry(1, index)).collect();
        let mut all = log_record::encode_entries(&entries, None, 1 << 20).unwrap();
        let mut put = ByteWriter::default();
        messages::put_append(&mut put, &append_request(6), &[]).unwrap();
        all.push(put.0);
        for mut bytes in all {
            let place = at.index(bytes.len());
            bytes[place] = byte;
            read_as_anything(&bytes);
            bytes.truncate(length.index(bytes.len()));
            read_as_anything(&bytes);
        }
    }
}
