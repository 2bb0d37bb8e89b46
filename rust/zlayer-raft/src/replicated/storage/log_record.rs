//! The log's record types: entries, votes, truncations, and headers that summarise purged records.
//!
//! ```text
//! kind 1 │ version 1 │ committed 1 or 25 │ by kind: ENTRIES count 4, entries │ VOTE │ TRUNCATE up to which │
//! HEADER store 8, vote, purged
//! ```
//!
//! Records become durable in write order, so an entry is never persisted before an earlier vote. Each record also
//! carries the latest committed position. That position therefore needs no write of its own, and is never ahead of the
//! stored entries.
//!
//! The kind bytes differ from the first byte of a single voter's records, because those precede these in a converted
//! log.

use crate::codec::CodecError;
use crate::replicated::byte_codec::{ByteReader, ByteWriter, ENTRY_HEADER};
use crate::replicated::storage::stored_entry::StoredEntry;
use crate::replicated::types::{LogEntry, LogId, Vote};

/// First byte of a single voter's record.
pub(crate) const SINGLE_VOTER: u8 = 1;

const ENTRIES: u8 = 0x11;
const VOTE: u8 = 0x12;
const TRUNCATE: u8 = 0x13;
const HEADER: u8 = 0x14;

const VERSION: u8 = 1;

/// A record, without its committed position.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum LogRecord<E = LogEntry> {
    /// Appends entries.
    Entries(Vec<E>),
    /// Sets the vote.
    Vote(Vote),
    /// Removes the entries after this id, or all entries if it is `None`.
    Truncate(Option<LogId>),
    /// Supersedes all older records, except for the entries after `purged`. It is the log's first record, and is
    /// written again before each purge.
    Header(LogHeader),
}

/// Store id, vote and purged position of a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LogHeader {
    /// Random id that the log directory got when it was created, so that a server that has lost its
    /// disk can be recognised. See [`crate::peer::Peer::store`].
    pub(crate) store: u64,
    /// Newest vote; `None` before the first.
    pub(crate) vote: Option<Vote>,
    /// The last purged entry. A snapshot covers all entries up to it.
    pub(crate) purged: Option<LogId>,
}

fn start_record(kind: u8, committed: Option<&LogId>) -> ByteWriter {
    let mut writer = ByteWriter::default();
    writer.u8(kind);
    writer.u8(VERSION);
    writer.optional_log_id(committed);
    writer
}

/// Encodes entries into records of at most `bytes_max`. A longer entry gets its own record.
pub(crate) fn encode_entries<'a, E: StoredEntry<'a>>(
    entries: &[E],
    committed: Option<&LogId>,
    bytes_max: usize,
) -> Result<Vec<Vec<u8>>, CodecError> {
    let mut records = Vec::with_capacity(1);
    let mut rest = entries;
    while !rest.is_empty() {
        let mut writer = start_record(ENTRIES, committed);
        writer
            .0
            .reserve(rest.iter().map(E::stored_len).sum::<usize>().min(bytes_max) + ENTRY_HEADER);
        let count_offset = writer.0.len();
        writer.u32(0);
        let mut count: u32 = 0;
        while let Some((entry, later)) = rest.split_first() {
            let before = writer.0.len();
            entry.encode(&mut writer)?;
            if writer.0.len() > bytes_max && count > 0 {
                writer.0.truncate(before);
                break;
            }
            count += 1;
            rest = later;
        }
        writer.0[count_offset..count_offset + 4].copy_from_slice(&count.to_le_bytes());
        records.push(writer.0);
    }
    Ok(records)
}

pub(crate) fn encode_vote(vote: &Vote, committed: Option<&LogId>) -> Vec<u8> {
    let mut writer = start_record(VOTE, committed);
    writer.vote(vote);
    writer.0
}

pub(crate) fn encode_truncate(after: Option<&LogId>, committed: Option<&LogId>) -> Vec<u8> {
    let mut writer = start_record(TRUNCATE, committed);
    writer.optional_log_id(after);
    writer.0
}

pub(crate) fn encode_header(header: &LogHeader, committed: Option<&LogId>) -> Vec<u8> {
    let mut writer = start_record(HEADER, committed);
    writer.u64(header.store);
    writer.optional(header.vote.as_ref(), ByteWriter::vote);
    writer.optional_log_id(header.purged.as_ref());
    writer.0
}

/// Decodes a record of a server's log.
#[cfg(test)]
pub(crate) fn decode(bytes: &[u8]) -> Result<(LogRecord, Option<LogId>), CodecError> {
    decode_as(bytes)
}

/// Decodes a record. Returns it and its committed position.
pub(crate) fn decode_as<'a, E: StoredEntry<'a>>(
    bytes: &'a [u8],
) -> Result<(LogRecord<E>, Option<LogId>), CodecError> {
    let mut reader = ByteReader(bytes);
    let kind = reader.u8()?;
    if !(ENTRIES..=HEADER).contains(&kind) {
        return Err(format!("unknown record kind {kind}"));
    }
    match reader.u8()? {
        VERSION => {}
        other => {
            return Err(format!(
                "unsupported record version {other}; this version reads {VERSION}"
            ));
        }
    }
    let committed = reader.optional_log_id()?;
    let record = match kind {
        ENTRIES => {
            let count = reader.u32()?;
            LogRecord::Entries(
                (0..count).map(|_| E::decode(&mut reader)).collect::<Result<_, _>>()?,
            )
        }
        VOTE => LogRecord::Vote(reader.vote()?),
        TRUNCATE => LogRecord::Truncate(reader.optional_log_id()?),
        _ => LogRecord::Header(LogHeader {
            store: reader.u64()?,
            vote: reader.optional(ByteReader::vote)?,
            purged: reader.optional_log_id()?,
        }),
    };
    reader.end()?;
    Ok((record, committed))
}
