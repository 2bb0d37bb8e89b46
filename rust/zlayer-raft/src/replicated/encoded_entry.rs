//! An entry of the control log together with its bytes.

use std::fmt::{self, Debug, Display};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use zlayer_core::command::Entry;
use zlayer_core::feature_level::{FeatureLevel, LevelRange};

use crate::codec::{self, CodecError};
use crate::spoken_levels::check_command;

/// An entry of the control log, encoded once, by the leader, for the log and the peers alike.
#[derive(Clone)]
pub(crate) struct EncodedEntry(Arc<Content>);

struct Content {
    bytes: Bytes,
    /// The decoded entry, until it is applied. Boxed, because the log keeps this struct long after
    /// that.
    entry: Mutex<Option<Box<Entry>>>,
    /// Type of the command, and its feature level.
    level: (&'static str, FeatureLevel),
}

impl EncodedEntry {
    /// Encodes an entry.
    pub(crate) fn new(entry: Entry) -> Result<Self, CodecError> {
        let bytes = Bytes::copy_from_slice(&codec::encode_entry(&entry)?); // Without spare capacity.
        Ok(Self::from_parts(bytes, Box::new(entry)))
    }

    /// Decodes bytes from the log or a peer, so that an entry that this version can't read is
    /// rejected before it is acknowledged.
    pub(crate) fn read(bytes: Bytes) -> Result<Self, CodecError> {
        let entry = decode(&bytes)?;
        Ok(Self::from_parts(bytes, entry))
    }

    fn from_parts(bytes: Bytes, entry: Box<Entry>) -> Self {
        let level = (entry.command.type_name(), entry.command.min_level());
        Self(Arc::new(Content { bytes, entry: Mutex::new(Some(entry)), level }))
    }

    /// Checks that a server that supports `levels` can read the command.
    pub(crate) fn check_level(&self, levels: LevelRange) -> Result<(), CodecError> {
        let (name, level) = self.0.level;
        check_command(levels, name, level)
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        &self.0.bytes
    }

    /// Takes the entry out, to be applied.
    pub(crate) fn take(&self) -> Result<Entry, CodecError> {
        let read = self.0.entry.lock().unwrap_or_else(PoisonError::into_inner).take();
        read.map_or_else(|| decode(&self.0.bytes), Ok).map(|entry| *entry)
    }
}

fn decode(bytes: &[u8]) -> Result<Box<Entry>, CodecError> {
    match codec::decode_record(bytes)? {
        codec::SingleVoterRecord::Entry(entry) => Ok(entry),
        codec::SingleVoterRecord::Elected { .. } => Err("the log record is not a command".into()),
    }
}

impl PartialEq for EncodedEntry {
    fn eq(&self, other: &Self) -> bool {
        self.0.bytes == other.0.bytes
    }
}

impl Debug for EncodedEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.bytes.len())
    }
}

impl Display for EncodedEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Debug::fmt(self, f)
    }
}
