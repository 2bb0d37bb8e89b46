//! The trait for entries that the log can store.

use crate::codec::CodecError;
use crate::replicated::byte_codec::{ByteReader, ByteWriter, ENTRY_HEADER, payload_len};
use crate::replicated::types::{LogEntry, LogId};

/// An entry that the log can store: a server's command, or another program's opaque data.
pub(crate) trait StoredEntry<'a>: Sized {
    /// Returns the entry's log id.
    fn id(&self) -> LogId;

    /// Returns the entry's size for the purpose of limits, in bytes.
    fn stored_len(&self) -> usize;

    fn encode(&self, writer: &mut ByteWriter) -> Result<(), CodecError>;

    fn decode(reader: &mut ByteReader<'a>) -> Result<Self, CodecError>;
}

impl StoredEntry<'_> for LogEntry {
    fn id(&self) -> LogId {
        self.log_id
    }

    fn stored_len(&self) -> usize {
        ENTRY_HEADER + payload_len(self)
    }

    fn encode(&self, writer: &mut ByteWriter) -> Result<(), CodecError> {
        writer.entry(self)
    }

    fn decode(reader: &mut ByteReader<'_>) -> Result<Self, CodecError> {
        reader.entry()
    }
}
