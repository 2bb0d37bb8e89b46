//! Encoding of the bodies of requests and responses between servers.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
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
    put: &mut ByteWriter,
    request: &AppendEntriesRequest<Types>,
    acknowledged: &[CommittedUpTo],
) -> Result<(), CodecError> {
    put.0.reserve(HEAD_LEN + entries_len(&request.entries));
    put.u32(acknowledged.len() as u32);
    for (id, index) in acknowledged {
        put.u64(*id);
        put.u64(*index);
    }
    put.vote(&request.vote);
    put.optional_log_id(request.prev_log_id.as_ref());
    put.optional_log_id(request.leader_commit.as_ref());
    put.u32(request.entries.len() as u32);
    request.entries.iter().try_for_each(|entry| put.entry(entry))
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
    fn from(why: CodecError) -> Self {
        Self::Malformed(why)
    }
}

/// Decodes an append request. A server that supports `levels` must be able to apply all its entries.
pub(crate) fn get_append(
    get: &mut ByteReader<'_>,
    levels: LevelRange,
) -> Result<(AppendEntriesRequest<Types>, Vec<CommittedUpTo>), UnreadableAppend> {
    let mut acknowledged = Vec::new();
    for _ in 0..get.u32()? {
        acknowledged.push((get.u64()?, get.u64()?));
    }
    let vote = get.vote()?;
    let prev_log_id = get.optional_log_id()?;
    let leader_commit = get.optional_log_id()?;
    let count = get.u32()?;
    let mut entries = Vec::new();
    let mut next = prev_log_id.map(|id| id.index + 1);
    for _ in 0..count {
        let index = next.unwrap_or(0);
        let entry = get.entry().and_then(|entry| match &entry.payload {
            Payload::Normal(command) => command.check_level(levels).map(|()| entry),
            _ => Ok(entry),
        });
        let entry = entry.map_err(|why| UnreadableAppend::Entry { vote, index, why })?;
        if next.is_some_and(|next| next != entry.log_id.index) {
            return Err(CodecError::from("the entries are not consecutive").into());
        }
        next = Some(entry.log_id.index + 1);
        entries.push(entry);
    }
    get.end()?;
    Ok((AppendEntriesRequest { vote, prev_log_id, entries, leader_commit }, acknowledged))
}

pub(crate) fn put_appended(put: &mut ByteWriter, result: &StreamAppendResult<Types>) {
    match result {
        Ok(matched) => {
            put.u8(0);
            put.optional_log_id(matched.as_ref());
        }
        Err(StreamAppendError::Conflict(at)) => {
            put.u8(1);
            put.log_id(at);
        }
        Err(StreamAppendError::HigherVote(vote)) => {
            put.u8(2);
            put.vote(vote);
        }
    }
}

pub(crate) fn get_appended(
    get: &mut ByteReader<'_>,
) -> Result<StreamAppendResult<Types>, CodecError> {
    match get.u8()? {
        0 => Ok(Ok(get.optional_log_id()?)),
        1 => Ok(Err(StreamAppendError::Conflict(get.log_id()?))),
        2 => Ok(Err(StreamAppendError::HigherVote(get.vote()?))),
        other => Err(format!("{other} is not a valid result of an append")),
    }
}

pub(crate) fn put_vote(put: &mut ByteWriter, request: &VoteRequest<Types>) {
    put.vote(&request.vote);
    put.optional_log_id(request.last_log_id.as_ref());
    put.u8(u8::from(request.leadership_transfer));
}

pub(crate) fn get_vote(get: &mut ByteReader<'_>) -> Result<VoteRequest<Types>, CodecError> {
    let mut request = VoteRequest::new(get.vote()?, get.optional_log_id()?);
    request.leadership_transfer = get.flag()?;
    get.end()?;
    Ok(request)
}

pub(crate) fn put_voted(put: &mut ByteWriter, answer: &VoteResponse<Types>) {
    put.vote(&answer.vote);
    put.u8(u8::from(answer.vote_granted));
    put.optional_log_id(answer.last_log_id.as_ref());
}

pub(crate) fn get_voted(get: &mut ByteReader<'_>) -> Result<VoteResponse<Types>, CodecError> {
    let (vote, granted) = (get.vote()?, get.flag()?);
    Ok(VoteResponse::new(vote, get.optional_log_id()?, granted))
}

pub(crate) fn put_transfer(put: &mut ByteWriter, request: &TransferLeaderRequest<Types>) {
    put.vote(request.from_leader());
    put.u64(*request.to_node_id());
    put.optional_log_id(request.last_log_id());
}

pub(crate) fn get_transfer(
    get: &mut ByteReader<'_>,
) -> Result<TransferLeaderRequest<Types>, CodecError> {
    let request = TransferLeaderRequest::new(get.vote()?, get.u64()?, get.optional_log_id()?);
    get.end()?;
    Ok(request)
}

pub(crate) fn put_transferred(put: &mut ByteWriter, answer: &TransferLeaderResponse<Types>) {
    match answer {
        Ok(()) => put.u8(0),
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            put.u8(1);
            put.vote(expected);
            put.vote(actual);
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            put.u8(2);
            put.optional_log_id(expected.as_ref());
            put.optional_log_id(actual.as_ref());
        }
    }
}

pub(crate) fn get_transferred(
    get: &mut ByteReader<'_>,
) -> Result<TransferLeaderResponse<Types>, CodecError> {
    match get.u8()? {
        0 => Ok(Ok(())),
        1 => {
            let (expected, actual) = (get.vote()?, get.vote()?);
            Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
        }
        2 => {
            let (expected, actual) = (get.optional_log_id()?, get.optional_log_id()?);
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

pub(crate) fn put_piece(put: &mut ByteWriter, piece: &Piece) -> Result<(), CodecError> {
    put.0.reserve(HEAD_LEN + piece.data.len());
    put.vote(&piece.vote);
    put.optional_log_id(piece.meta.last_log_id.as_ref());
    put.bytes(&encode_named(&StoredMembershipRecord::of(&piece.meta.last_membership))?);
    put.u64(piece.length);
    put.u32(piece.crc);
    put.u64(piece.offset);
    put.bytes(&piece.data);
    Ok(())
}

pub(crate) fn get_piece(body: &Bytes) -> Result<Piece, CodecError> {
    let mut get = ByteReader(body);
    let vote = get.vote()?;
    let last_log_id = get.optional_log_id()?;
    let members: StoredMembershipRecord = decode_named(get.bytes()?)?;
    let last_membership = members.into_stored()?;
    let (length, crc, offset) = (get.u64()?, get.u32()?, get.u64()?);
    let data = body.slice_ref(get.bytes()?);
    get.end()?;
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

pub(crate) fn put_piece_answer(put: &mut ByteWriter, answer: &PieceAnswer) {
    match answer {
        PieceAnswer::Want(offset) => {
            put.u8(0);
            put.u64(*offset);
        }
        PieceAnswer::Done(response) => {
            put.u8(1);
            put.vote(&response.vote);
        }
    }
}

pub(crate) fn get_piece_answer(get: &mut ByteReader<'_>) -> Result<PieceAnswer, CodecError> {
    match get.u8()? {
        0 => Ok(PieceAnswer::Want(get.u64()?)),
        1 => Ok(PieceAnswer::Done(SnapshotResponse::new(get.vote()?))),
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

pub(crate) fn put_read_index(put: &mut ByteWriter, answer: &ReadIndex) {
    match answer {
        Ok(at) => {
            put.u8(0);
            put.log_id(at);
        }
        Err(leader) => {
            put.u8(1);
            put.optional(leader.as_ref(), |put, leader| put.u64(*leader));
        }
    }
}

pub(crate) fn get_read_index(get: &mut ByteReader<'_>) -> Result<ReadIndex, CodecError> {
    match get.u8()? {
        0 => Ok(Ok(get.log_id()?)),
        1 => Ok(Err(get.optional(ByteReader::u64)?)),
        other => Err(format!("{other} is not a valid response to a read")),
    }
}
