//! The framing of requests and responses between servers.
//!
//! ```text
//! request: version 1 │ kind 1 │ cluster id │ from 8 │ its store 8 │ to 8 │ its store 8 │ body
//! answer:  version 1 │ 0 and a body, or 1 and a refusal
//! ```

use bytes::{Buf, Bytes};

use crate::codec::{CodecError, decode_named, encode_named};
use crate::replicated::byte_codec::{ByteReader, ByteWriter};
use crate::replicated::rpc::refusal::PeerRefusal;
use crate::replicated::rpc::transport::RequestKind;

const VERSION: u8 = 1;

const DONE: u8 = 0;
const REFUSED: u8 = 1;

/// Frame of a request: its kind, the cluster, sender and receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) kind: RequestKind,
    pub(crate) cluster_id: String,
    pub(crate) from: u64,
    pub(crate) from_store: u64,
    pub(crate) to: u64,
    /// Store of the receiver; 0 if the sender does not know it.
    pub(crate) to_store: u64,
}

impl Envelope {
    pub(crate) fn seal(
        &self,
        body: impl FnOnce(&mut ByteWriter) -> Result<(), CodecError>,
    ) -> Result<Bytes, CodecError> {
        let mut writer = ByteWriter::default();
        writer.u8(VERSION);
        writer.u8(self.kind.number());
        writer.bytes(self.cluster_id.as_bytes());
        for number in [self.from, self.from_store, self.to, self.to_store] {
            writer.u64(number);
        }
        body(&mut writer)?;
        Ok(writer.0.into())
    }

    /// Decodes an envelope. Returns it and the body that follows it.
    pub(crate) fn open(mut bytes: Bytes) -> Result<(Self, Bytes), CodecError> {
        let mut reader = ByteReader(&bytes);
        match reader.u8()? {
            VERSION => {}
            other => {
                return Err(format!(
                    "unsupported protocol version {other}; this server uses {VERSION}"
                ));
            }
        }
        let number = reader.u8()?;
        let kind = RequestKind::from_number(number);
        let kind = kind.ok_or_else(|| format!("this version knows no request of kind {number}"))?;
        let cluster_id = reader.text()?;
        let [from, from_store, to, to_store] =
            [reader.u64()?, reader.u64()?, reader.u64()?, reader.u64()?];
        let read = bytes.len() - reader.0.len();
        bytes.advance(read);
        Ok((Self { kind, cluster_id, from, from_store, to, to_store }, bytes))
    }
}

pub(crate) fn answer(body: impl FnOnce(&mut ByteWriter)) -> Bytes {
    let mut writer = ByteWriter::default();
    writer.u8(VERSION);
    writer.u8(DONE);
    body(&mut writer);
    writer.0.into()
}

pub(crate) fn refuse(refusal: &PeerRefusal) -> Bytes {
    let mut bytes = vec![VERSION, REFUSED];
    bytes.extend(encode_named(refusal).unwrap_or_default());
    bytes.into()
}

/// Error of reading a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AnswerError {
    Refused(PeerRefusal),
    Unreadable(CodecError),
}

/// Decodes a response with `read`.
pub(crate) fn read_answer<T>(
    bytes: &[u8],
    read: impl FnOnce(&mut ByteReader<'_>) -> Result<T, CodecError>,
) -> Result<T, AnswerError> {
    let mut reader = ByteReader(bytes);
    let body = || {
        let version = reader.u8()?;
        if version != VERSION {
            return Err(format!(
                "unsupported protocol version {version}; this server uses {VERSION}"
            ));
        }
        match reader.u8()? {
            DONE => {
                let body = read(&mut reader)?;
                reader.end()?;
                Ok(Ok(body))
            }
            _ => Ok(Err(decode_named(reader.0)?)),
        }
    };
    match body() {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(refusal)) => Err(AnswerError::Refused(refusal)),
        Err(reason) => Err(AnswerError::Unreadable(reason)),
    }
}
