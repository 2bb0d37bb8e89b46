//! Encoding of the control log's entries and snapshots: a format byte, then `MessagePack` with
//! named fields, so that a later version can add fields.

use std::io::Write;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use zlayer_core::command::{Command, Entry};
use zlayer_core::state::State;

/// First byte of every entry and snapshot that this module encodes.
const FORMAT: u8 = 1;

/// Initial capacity of the encoding buffer, in bytes. Most entries fit, and need no second allocation.
const INITIAL_CAPACITY: usize = 256;

/// A record of a single voter's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum SingleVoterRecord {
    /// A command with its timestamp.
    Entry(Box<Entry>),
    /// The node was elected, and leads from this record on.
    Elected {
        /// The new term.
        term: u64,
    },
}

/// A [`SingleVoterRecord`] that borrows its entry.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum SingleVoterRecordRef<'a> {
    Entry(&'a Entry),
}

/// Body of a single voter's snapshot.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SnapshotBody {
    /// Term in which the snapshot was taken.
    pub(crate) term: u64,
    /// The control state.
    pub(crate) state: State,
}

#[derive(Serialize)]
struct SnapshotRef<'a> {
    term: u64,
    state: &'a State,
}

/// Why bytes can't be decoded, or a value can't be encoded, as a human-readable message.
pub(crate) type CodecError = String;

pub(crate) fn encode_entry(entry: &Entry) -> Result<Vec<u8>, CodecError> {
    encode(&SingleVoterRecordRef::Entry(entry))
}

pub(crate) fn encode_election(term: u64) -> Result<Vec<u8>, CodecError> {
    encode(&SingleVoterRecord::Elected { term })
}

pub(crate) fn decode_record(bytes: &[u8]) -> Result<SingleVoterRecord, CodecError> {
    rmp_serde::from_slice(strip_format(bytes)?).map_err(|error| error.to_string())
}

pub(crate) fn encode_snapshot(term: u64, state: &State) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    write_snapshot(&mut bytes, term, state)?;
    Ok(bytes)
}

/// Encodes a snapshot as a stream into the writer.
pub(crate) fn write_snapshot(
    writer: &mut dyn Write,
    term: u64,
    state: &State,
) -> Result<(), CodecError> {
    writer.write_all(&[FORMAT]).map_err(|error| error.to_string())?;
    write_named(writer, &SnapshotRef { term, state })
}

pub(crate) fn decode_snapshot(bytes: &[u8]) -> Result<SnapshotBody, CodecError> {
    decode_named(strip_format(bytes)?)
}

/// Appends a command as `MessagePack`, in the format of a log entry.
///
/// Other crates call this instead of naming the format, which would compile the large derived code again.
///
/// # Errors
/// The reason why the command can't be encoded.
pub fn pack_command(buffer: &mut Vec<u8>, command: &Command) -> Result<(), String> {
    write_named(buffer, command)
}

/// Reads what [`pack_command`] wrote.
///
/// # Errors
/// The bytes are not a command, or are nested deeper than `depth_max`.
pub fn unpack_command(bytes: &[u8], depth_max: usize) -> Result<Command, String> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(depth_max);
    Command::deserialize(&mut reader).map_err(|error| error.to_string())
}

/// Reads a command from another self-describing format, such as JSON.
///
/// The input takes a detour through `MessagePack`, so that the deserializers of the command's
/// sixty variants are compiled for one format only.
///
/// # Errors
/// The input is not a command, or is nested deeper than `depth_max`.
pub fn transcode_command<'de, D: Deserializer<'de>>(
    input: D,
    depth_max: usize,
) -> Result<Command, D::Error> {
    let mut packed = Vec::new();
    serde_transcode::transcode(input, &mut rmp_serde::Serializer::new(&mut packed))
        .map_err(D::Error::custom)?;
    unpack_command(&packed, depth_max).map_err(D::Error::custom)
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.push(FORMAT);
    write_named(&mut bytes, value)?;
    Ok(bytes)
}

/// Checks the format byte, and returns the rest.
fn strip_format(bytes: &[u8]) -> Result<&[u8], CodecError> {
    match bytes.split_first() {
        Some((&FORMAT, body)) => Ok(body),
        Some((other, _)) => Err(format!(
            "unsupported format {other}; this version reads format {FORMAT} in this mode. \
             If mode raft or worker-tier, or a later release, wrote it, go back to that or use a new data_dir"
        )),
        None => Err("it is empty".into()),
    }
}

/// Writes a value as `MessagePack` with named fields, so that a later version can add one.
///
/// The writer is dynamic because each type of writer would compile the serializers again.
pub(crate) fn write_named(
    writer: &mut dyn Write,
    value: &impl Serialize,
) -> Result<(), CodecError> {
    rmp_serde::encode::write_named(writer, value).map_err(|error| error.to_string())
}

pub(crate) fn encode_named(value: &impl Serialize) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    write_named(&mut bytes, value)?;
    Ok(bytes)
}

pub(crate) fn decode_named<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    rmp_serde::from_slice(bytes).map_err(|error| error.to_string())
}
