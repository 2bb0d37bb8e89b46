//! An entry with opaque data, and its encoding.

use crate::codec::CodecError;
use crate::replicated::byte_codec::{ByteReader, ByteWriter};
use crate::replicated::storage::log_record;
use crate::replicated::storage::stored_entry::StoredEntry;
use crate::replicated::types::{LogId, log_id};

/// Bytes of an entry besides its data: term, index and length.
pub(super) const OVERHEAD: usize = 8 + 8 + 4;

/// An entry of a standalone log.
#[derive(Debug, Clone, Copy)]
pub struct OpaqueEntry<'a> {
    /// The term in which the entry was appended.
    pub term: u64,
    /// The entry's index, counted from 1.
    pub index: u64,
    /// The application's data.
    pub data: &'a [u8],
}

/// Returns the log id of an entry. The leader's id is always 0, since a term has only one leader.
pub(super) fn position(term: u64, index: u64) -> LogId {
    log_id(term, 0, index)
}

/// Encodes entries, of which there is at least one, into a single record.
pub(super) fn encode(entries: &[OpaqueEntry<'_>]) -> Vec<u8> {
    // Encoding an opaque entry never fails.
    let records = log_record::encode_entries(entries, None, usize::MAX);
    records.unwrap_or_default().pop().unwrap_or_default()
}

impl<'a> StoredEntry<'a> for OpaqueEntry<'a> {
    fn id(&self) -> LogId {
        position(self.term, self.index)
    }

    fn stored_len(&self) -> usize {
        OVERHEAD + self.data.len()
    }

    fn encode(&self, writer: &mut ByteWriter) -> Result<(), CodecError> {
        writer.u64(self.term);
        writer.u64(self.index);
        writer.bytes(self.data);
        Ok(())
    }

    fn decode(reader: &mut ByteReader<'a>) -> Result<Self, CodecError> {
        Ok(Self { term: reader.u64()?, index: reader.u64()?, data: reader.bytes()? })
    }
}
