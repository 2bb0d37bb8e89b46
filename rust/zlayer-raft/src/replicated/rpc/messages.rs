//! Encoding of the bodies of requests and responses between servers.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};
use zlayer_core::feature_level::LevelRange;

use crate::codec::{CodecError, decode_named, encode_named};
use crate::replicated::byte_codec::{ByteReader, ByteWriter, entries_len};
use crate::replicated::log_position::LogPosition;
use crate::replicated::membership_record::StoredMembershipRecord;
use crate::replicated::rpc::acknowledged::CommittedUpTo;
use crate::replicated::types::{LogId, Payload, SnapshotMeta, Types, Vote};

/// Capacity reserved for a message's fields besides its entries or data, in bytes. Votes and positions have about 30
/// bytes each.
const HEAD_LEN: usize = 256;

/// Encodes an append request, with the acknowledgements that the leader knows of.
pub(crate) fn put_append(
    writer: &mut ByteWriter,
    request: &AppendEntriesRequest<Types>,
    acknowledged: &[CommittedUpTo],
) -> Result<(), CodecError> {
    writer.0.reserve(HEAD_LEN + entries_len(&request.entries));
    writer.u32(acknowledged.len() as u32);
    for (id, index) in acknowledged {
        writer.u64(*id);
        writer.u64(*index);
    }
    writer.vote(&request.vote);
    writer.optional_log_id(request.prev_log_id.as_ref());
    writer.optional_log_id(request.leader_commit.as_ref());
    writer.u32(request.entries.len() as u32);
    request.entries.iter().try_for_each(|entry| writer.entry(entry))
}

/// Why an append request can't be read.
#[derive(Debug)]
pub(crate) enum UnreadableAppend {
    /// The bytes are not an append request.
    Malformed(CodecError),
    /// The request is well-formed, but holds an entry that this version can't read.
    Entry {
        /// Vote of the sender.
        vote: Vote,
        /// Index of the entry.
        index: u64,
        why: CodecError,
    },
}

impl From<CodecError> for UnreadableAppend {
    fn from(reason: CodecError) -> Self {
        Self::Malformed(reason)
    }
}

/// Decodes an append request. A server that supports `levels` must be able to apply all its entries.
pub(crate) fn get_append(
    reader: &mut ByteReader<'_>,
    levels: LevelRange,
) -> Result<(AppendEntriesRequest<Types>, Vec<CommittedUpTo>), UnreadableAppend> {
    let mut acknowledged = Vec::new();
    for _ in 0..reader.u32()? {
        acknowledged.push((reader.u64()?, reader.u64()?));
    }
    let vote = reader.vote()?;
    let prev_log_id = reader.optional_log_id()?;
    let leader_commit = reader.optional_log_id()?;
    let count = reader.u32()?;
    let mut entries = Vec::new();
    let mut next = prev_log_id.map(|id| id.index + 1);
    for _ in 0..count {
        let index = next.unwrap_or(0);
        let entry = reader.entry().and_then(|entry| match &entry.payload {
            Payload::Normal(command) => command.check_level(levels).map(|()| entry),
            _ => Ok(entry),
        });
        let entry = entry.map_err(|reason| UnreadableAppend::Entry { vote, index, why: reason })?;
        if next.is_some_and(|next| next != entry.log_id.index) {
            return Err(CodecError::from("the entries are not consecutive").into());
        }
        next = Some(entry.log_id.index + 1);
        entries.push(entry);
    }
    reader.end()?;
    Ok((AppendEntriesRequest { vote, prev_log_id, entries, leader_commit }, acknowledged))
}

pub(crate) fn put_appended(writer: &mut ByteWriter, result: &AppendResult<Types>) {
    match result {
        Ok(matched) => {
            writer.u8(0);
            writer.optional_log_id(matched.as_ref());
        }
        Err(AppendError::Conflict { log_id, .. }) => {
            writer.u8(1);
            writer.log_id(log_id);
        }
        Err(AppendError::HigherVote(vote)) => {
            writer.u8(2);
            writer.vote(vote);
        }
    }
}

pub(crate) fn get_appended(reader: &mut ByteReader<'_>) -> Result<AppendResult<Types>, CodecError> {
    match reader.u8()? {
        0 => Ok(Ok(reader.optional_log_id()?)),
        1 => Ok(Err(AppendError::Conflict { log_id: reader.log_id()?, hint: None })),
        2 => Ok(Err(AppendError::HigherVote(reader.vote()?))),
        other => Err(format!("{other} is not a valid result of an append")),
    }
}

pub(crate) fn put_vote(writer: &mut ByteWriter, request: &VoteRequest<Types>) {
    writer.vote(&request.vote);
    writer.optional_log_id(request.last_log_id.as_ref());
    writer.u8(u8::from(request.leadership_transfer_from.is_some()));
}

/// Decodes a vote request for a server whose vote is `own_vote`.
///
/// The message says whether a leader has handed over to the candidate, but not which leader. That
/// leader's term is one below the candidate's. A server in another term ignores the hand-over, so
/// that a delayed request can't override the lease of a later leader.
pub(crate) fn get_vote(
    reader: &mut ByteReader<'_>,
    own_vote: Vote,
) -> Result<VoteRequest<Types>, CodecError> {
    let mut request = VoteRequest::<Types>::new(reader.vote()?, reader.optional_log_id()?);
    let is_transfer = reader.flag()?;
    let is_next_term = own_vote.leader_id.term.checked_add(1) == Some(request.vote.leader_id.term);
    request.leadership_transfer_from = (is_transfer && is_next_term).then_some(own_vote);
    reader.end()?;
    Ok(request)
}

pub(crate) fn put_voted(writer: &mut ByteWriter, answer: &VoteResponse<Types>) {
    writer.vote(&answer.vote);
    writer.u8(u8::from(answer.vote_granted));
    writer.optional_log_id(answer.last_log_id.as_ref());
}

pub(crate) fn get_voted(reader: &mut ByteReader<'_>) -> Result<VoteResponse<Types>, CodecError> {
    let vote = reader.vote()?;
    let granted = reader.flag()?;
    Ok(VoteResponse::new(vote, reader.optional_log_id()?, granted))
}

pub(crate) fn put_transfer(writer: &mut ByteWriter, request: &TransferLeaderRequest<Types>) {
    writer.vote(request.from_leader());
    writer.u64(*request.to_node_id());
    writer.optional_log_id(request.last_log_id());
}

pub(crate) fn get_transfer(
    reader: &mut ByteReader<'_>,
) -> Result<TransferLeaderRequest<Types>, CodecError> {
    let request =
        TransferLeaderRequest::new(reader.vote()?, reader.u64()?, reader.optional_log_id()?);
    reader.end()?;
    Ok(request)
}

pub(crate) fn put_transfer_response(
    writer: &mut ByteWriter,
    answer: &TransferLeaderResponse<Types>,
) {
    match answer {
        Ok(()) => writer.u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            writer.u8(1);
            writer.vote(expected);
            writer.vote(actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            writer.u8(2);
            writer.optional_log_id(expected.as_ref());
            writer.optional_log_id(actual.as_ref());
        }
    }
}

pub(crate) fn get_transfer_response(
    reader: &mut ByteReader<'_>,
) -> Result<TransferLeaderResponse<Types>, CodecError> {
    match reader.u8()? {
        0 => Ok(Ok(())),
        1 => {
            let expected = reader.vote()?;
            let actual = reader.vote()?;
            Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
        }
        2 => {
            let expected = reader.optional_log_id()?;
            let actual = reader.optional_log_id()?;
            Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }))
        }
        other => Err(format!("{other} is not a valid result of a transfer")),
    }
}

/// A chunk of a snapshot.
#[derive(Debug, Clone)]
pub(crate) struct Piece {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    /// Length of the whole snapshot, bytes.
    pub(crate) length: u64,
    pub(crate) crc: u32,
    /// Offset of these bytes in the snapshot.
    pub(crate) offset: u64,
    pub(crate) data: Bytes,
}

pub(crate) fn put_piece(writer: &mut ByteWriter, piece: &Piece) -> Result<(), CodecError> {
    writer.0.reserve(HEAD_LEN + piece.data.len());
    writer.vote(&piece.vote);
    writer.optional_log_id(piece.meta.last_log_id.as_ref());
    writer.bytes(&encode_named(&StoredMembershipRecord::from_stored(&piece.meta.last_membership))?);
    writer.u64(piece.length);
    writer.u32(piece.crc);
    writer.u64(piece.offset);
    writer.bytes(&piece.data);
    Ok(())
}

pub(crate) fn get_piece(body: &Bytes) -> Result<Piece, CodecError> {
    let mut reader = ByteReader(body);
    let vote = reader.vote()?;
    let last_log_id = reader.optional_log_id()?;
    let members: StoredMembershipRecord = decode_named(reader.bytes()?)?;
    let last_membership = members.into_stored()?;
    let length = reader.u64()?;
    let crc = reader.u32()?;
    let offset = reader.u64()?;
    let data = body.slice_ref(reader.bytes()?);
    reader.end()?;
    let meta = SnapshotMeta { last_log_id, last_membership };
    Ok(Piece { vote, meta, length, crc, offset, data })
}

/// The response to a snapshot chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PieceAnswer {
    /// The next chunk must start at this offset.
    Want(u64),
    /// The snapshot was installed, or was rejected because the sender's vote is too old.
    Done(SnapshotResponse<Types>),
}

pub(crate) fn put_piece_answer(writer: &mut ByteWriter, answer: &PieceAnswer) {
    match answer {
        PieceAnswer::Want(offset) => {
            writer.u8(0);
            writer.u64(*offset);
        }
        PieceAnswer::Done(response) => {
            writer.u8(1);
            writer.vote(&response.vote);
        }
    }
}

pub(crate) fn get_piece_answer(reader: &mut ByteReader<'_>) -> Result<PieceAnswer, CodecError> {
    match reader.u8()? {
        0 => Ok(PieceAnswer::Want(reader.u64()?)),
        1 => Ok(PieceAnswer::Done(SnapshotResponse::new(reader.vote()?))),
        other => Err(format!("{other} is not a valid response to a snapshot chunk")),
    }
}

/// The response to a Hello request, which describes a server's store and log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Store of the server: [`crate::peer::Peer::store`].
    pub(crate) store: u64,
    /// Position of the server's newest membership; `None` before it is a member of a cluster.
    pub(crate) last: Option<LogPosition>,
    /// The voters that the server knows of.
    #[serde(default)]
    pub(crate) voters: BTreeSet<u64>,
    /// Feature levels that the server supports.
    #[serde(default)]
    pub(crate) levels: LevelRange,
}

/// The response to a `ReadIndex` request: the position to apply before reading, or else the leader,
/// if one is known.
pub(crate) type ReadIndex = Result<LogId, Option<u64>>;

pub(crate) fn put_read_index(writer: &mut ByteWriter, answer: &ReadIndex) {
    match answer {
        Ok(at) => {
            writer.u8(0);
            writer.log_id(at);
        }
        Err(leader) => {
            writer.u8(1);
            writer.optional(leader.as_ref(), |writer, leader| writer.u64(*leader));
        }
    }
}

pub(crate) fn get_read_index(reader: &mut ByteReader<'_>) -> Result<ReadIndex, CodecError> {
    match reader.u8()? {
        0 => Ok(Ok(reader.log_id()?)),
        1 => Ok(Err(reader.optional(ByteReader::u64)?)),
        other => Err(format!("{other} is not a valid response to a read")),
    }
}
