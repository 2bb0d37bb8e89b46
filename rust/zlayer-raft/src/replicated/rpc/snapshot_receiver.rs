//! Reassembles a snapshot that arrives in chunks.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;

use crate::replicated::rpc::messages::Piece;
use crate::replicated::rpc::refusal::PeerRefusal;
use crate::replicated::types::{LogId, Vote};

/// The snapshot that is being received. There is only one at a time, because there is only one
/// leader.
#[derive(Debug, Default)]
pub(crate) struct SnapshotReceiver(Mutex<Option<PartialSnapshot>>);

/// Identifies a snapshot: chunks with the same key belong together.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SnapshotKey {
    vote: Vote,
    last: Option<LogId>,
    length: u64,
    crc: u32,
}

#[derive(Debug)]
struct PartialSnapshot {
    name: SnapshotKey,
    bytes: Vec<u8>,
}

/// The result of adding a chunk.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// The next chunk must start at this offset.
    Want(u64),
    /// The snapshot is complete. Its checksum is not checked yet.
    Whole(Bytes),
}

impl SnapshotReceiver {
    /// Adds a chunk. The chunks received so far are dropped if they belong to another snapshot.
    pub(crate) fn take(&self, piece: &Piece, bytes_max: u64) -> Result<Received, PeerRefusal> {
        if piece.length > bytes_max {
            return Err(PeerRefusal::TooLong { bytes: piece.length, max: bytes_max });
        }
        let name = SnapshotKey {
            vote: piece.vote,
            last: piece.meta.last_log_id,
            length: piece.length,
            crc: piece.crc,
        };
        let mut arriving = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if arriving.as_ref().is_none_or(|part| part.name != name) {
            // Reserve the full length, so that the buffer is never reallocated.
            let capacity = usize::try_from(piece.length).unwrap_or(0);
            *arriving = Some(PartialSnapshot { name, bytes: Vec::with_capacity(capacity) });
        }
        let Some(part) = arriving.as_mut() else { return Ok(Received::Want(0)) };
        let received = part.bytes.len() as u64;
        if piece.offset == received {
            let capacity = usize::try_from(piece.length - received).unwrap_or(usize::MAX);
            part.bytes.extend(piece.data.iter().take(capacity));
        }
        let received = part.bytes.len() as u64;
        if received < piece.length {
            return Ok(Received::Want(received));
        }
        let whole = arriving.take().map_or_default(|part| part.bytes);
        Ok(Received::Whole(whole.into()))
    }
}
