//! Binary encoding of log ids, votes, entries and memberships, used both on disk and between
//! servers.
//!
//! Numbers are little-endian. An optional value has a byte before it, 0 or 1; byte strings and texts have their length
//! before them, 4 bytes. Later versions may add record kinds or named fields in a body, but never a field to these
//! encodings.

use super::membership_record::MembershipRecord;
use crate::codec::{CodecError, decode_named, encode_named};
use crate::replicated::encoded_entry::EncodedEntry;
use crate::replicated::types::{LogEntry, LogId, Payload, Vote, log_id};
use bytes::Bytes;

/// Kinds of an entry's payload.
const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// Size of an entry without its payload, in bytes.
pub(crate) const ENTRY_HEADER: usize = 3 * 8 + 1 + 4;

/// Writes values to a byte string.
#[derive(Default)]
pub(crate) struct ByteWriter(pub(crate) Vec<u8>);

impl ByteWriter {
    pub(crate) fn u8(&mut self, number: u8) {
        self.0.push(number);
    }

    pub(crate) fn u32(&mut self, number: u32) {
        self.0.extend(number.to_le_bytes());
    }

    pub(crate) fn u64(&mut self, number: u64) {
        self.0.extend(number.to_le_bytes());
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.u32(bytes.len() as u32);
        self.0.extend(bytes);
    }

    pub(crate) fn log_id(&mut self, id: &LogId) {
        self.u64(id.leader_id.term);
        self.u64(id.leader_id.node_id);
        self.u64(id.index);
    }

    pub(crate) fn optional<T>(&mut self, value: Option<&T>, put: impl FnOnce(&mut Self, &T)) {
        self.u8(u8::from(value.is_some()));
        if let Some(value) = value {
            put(self, value);
        }
    }

    pub(crate) fn optional_log_id(&mut self, id: Option<&LogId>) {
        self.optional(id, Self::log_id);
    }

    pub(crate) fn vote(&mut self, vote: &Vote) {
        self.u64(vote.leader_id.term);
        self.u64(vote.leader_id.node_id);
        self.u8(u8::from(vote.committed));
    }

    pub(crate) fn entry(&mut self, entry: &LogEntry) -> Result<(), CodecError> {
        self.log_id(&entry.log_id);
        match &entry.payload {
            Payload::Blank => {
                self.u8(BLANK);
                self.bytes(&[]);
            }
            Payload::Normal(command) => {
                self.u8(COMMAND);
                self.bytes(command.bytes());
            }
            Payload::Membership(membership) => {
                self.u8(MEMBERSHIP);
                self.bytes(&encode_named(&MembershipRecord::from_membership(membership))?);
            }
        }
        Ok(())
    }
}

/// Reads values from a byte string.
pub(crate) struct ByteReader<'a>(pub(crate) &'a [u8]);

impl<'a> ByteReader<'a> {
    pub(crate) fn raw(&mut self, length: usize) -> Result<&'a [u8], CodecError> {
        let (bytes, rest) = self.0.split_at_checked(length).ok_or("it ends too early")?;
        self.0 = rest;
        Ok(bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], CodecError> {
        self.raw(N)?.try_into().map_err(|_| "it ends too early".into())
    }

    pub(crate) fn u8(&mut self) -> Result<u8, CodecError> {
        Ok(self.array::<1>()?[0])
    }

    pub(crate) fn flag(&mut self) -> Result<bool, CodecError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(format!("{other} is not a valid boolean")),
        }
    }

    pub(crate) fn u32(&mut self) -> Result<u32, CodecError> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, CodecError> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], CodecError> {
        let length = self.u32()? as usize;
        self.raw(length)
    }

    pub(crate) fn text(&mut self) -> Result<String, CodecError> {
        String::from_utf8(self.bytes()?.to_vec()).map_err(|_| "a text is no UTF-8".into())
    }

    pub(crate) fn log_id(&mut self) -> Result<LogId, CodecError> {
        Ok(log_id(self.u64()?, self.u64()?, self.u64()?))
    }

    pub(crate) fn optional<T>(
        &mut self,
        get: impl FnOnce(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Option<T>, CodecError> {
        if self.flag()? { get(self).map(Some) } else { Ok(None) }
    }

    pub(crate) fn optional_log_id(&mut self) -> Result<Option<LogId>, CodecError> {
        self.optional(Self::log_id)
    }

    pub(crate) fn vote(&mut self) -> Result<Vote, CodecError> {
        let term = self.u64()?;
        let node = self.u64()?;
        let committed = self.flag()?;
        Ok(if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) })
    }

    pub(crate) fn entry(&mut self) -> Result<LogEntry, CodecError> {
        let log_id = self.log_id()?;
        let kind = self.u8()?;
        let body = self.bytes()?;
        let payload = match kind {
            BLANK => Payload::Blank,
            COMMAND => Payload::Normal(EncodedEntry::read(Bytes::copy_from_slice(body))?),
            MEMBERSHIP => {
                Payload::Membership(decode_named::<MembershipRecord>(body)?.into_membership()?)
            }
            other => return Err(format!("unknown entry kind {other}")),
        };
        Ok(LogEntry { log_id, payload })
    }

    /// Checks that no bytes remain.
    pub(crate) fn end(&self) -> Result<(), CodecError> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(format!("{} unexpected trailing bytes", self.0.len()))
        }
    }
}

/// Returns the length of encoded entries in bytes, to reserve capacity; an estimate for a membership.
pub(crate) fn entries_len(entries: &[LogEntry]) -> usize {
    entries.iter().map(|entry| ENTRY_HEADER + payload_len(entry)).sum()
}

/// Returns the length of an entry's payload, bytes; an estimate for a membership.
pub(crate) fn payload_len(entry: &LogEntry) -> usize {
    match &entry.payload {
        Payload::Blank => 0,
        Payload::Normal(command) => command.bytes().len(),
        // Rare, and bounded by the number of servers.
        Payload::Membership(membership) => 64 * membership.nodes().count(),
    }
}
