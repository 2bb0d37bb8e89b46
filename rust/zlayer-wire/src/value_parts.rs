//! Writes and reads the parts of a listing without an allocation for each value, which would take
//! most of a listing's time.
//!
//! The bytes are those of the generated [`v1::SnapshotValuesResponse`] and [`v1::ReadValuesResponse`].

use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint,
    encoded_len_varint, message, skip_field, uint64,
};

use crate::{Message, v1};

/// The field numbers of [`v1::Value`].
const KEY: u32 = 1;
const VALUE: u32 = 2;
const REVISION: u32 = 3;
const CREATED_REVISION: u32 = 4;
const BINDING: u32 = 5;
const EXPIRES_MS: u32 = 6;

/// The field numbers of `SnapshotValuesResponse.values` and `.more`, and of
/// `ReadValuesResponse.part`.
const VALUES: u32 = 1;
const MORE: u32 = 3;
const PART: u32 = 1;

/// A [`v1::Value`] that borrows its key and its bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ValueView<'a> {
    /// The key, in UTF-8.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
    /// Revision of the last write.
    pub revision: u64,
    /// Revision of the write that created the key.
    pub created_revision: u64,
    /// When the key expires; 0 for never.
    pub expires_ms: u64,
}

/// Encodes a [`v1::SnapshotValuesResponse`], one value after another.
#[derive(Debug, Default)]
pub struct PartWriter {
    part: Vec<u8>,
    /// The value that is being added.
    value: Vec<u8>,
}

impl PartWriter {
    /// Add a value, unless the part's values would then exceed `bytes_max`. The first always fits.
    pub fn try_add(
        &mut self,
        view: &ValueView<'_>,
        binding: Option<&v1::Binding>,
        bytes_max: usize,
    ) -> bool {
        let value = &mut self.value;
        value.clear();
        encode_bytes(KEY, view.key, value);
        if !view.value.is_empty() {
            encode_bytes(VALUE, view.value, value);
        }
        uint64::encode(REVISION, &view.revision, value);
        uint64::encode(CREATED_REVISION, &view.created_revision, value);
        if let Some(binding) = binding {
            message::encode(BINDING, binding, value);
        }
        if view.expires_ms != 0 {
            uint64::encode(EXPIRES_MS, &view.expires_ms, value);
        }
        let added = 1 + encoded_len_varint(value.len() as u64) + value.len();
        let fits = self.part.is_empty() || self.part.len() + added <= bytes_max;
        if fits {
            encode_bytes(VALUES, value, &mut self.part);
        }
        fits
    }

    /// Return the encoded message.
    pub fn finish(mut self, revision: u64, more: bool) -> Vec<u8> {
        v1::SnapshotValuesResponse { values: Vec::new(), revision, more }
            .encode_raw(&mut self.part);
        self.part
    }
}

/// Encode the [`v1::ReadValuesResponse`] that has this encoded part.
pub fn read_response(part: &[u8]) -> Vec<u8> {
    let mut response = Vec::with_capacity(part.len() + 8);
    encode_bytes(PART, part, &mut response);
    response
}

/// Add the values of an encoded [`v1::ReadValuesResponse`] to `values`. Returns whether more parts
/// follow, or `None` if the message is malformed.
pub fn read_part<'a>(response: &'a [u8], values: &mut Vec<ValueView<'a>>) -> Option<bool> {
    let mut more = false;
    for_each_field(response, |number, field| {
        let (PART, Field::Bytes(part)) = (number, field) else { return Some(()) };
        for_each_field(part, |number, field| {
            match (number, field) {
                (VALUES, Field::Bytes(value)) => values.push(read_value(value)?),
                (MORE, Field::Number(flag)) => more = flag != 0,
                _ => {}
            }
            Some(())
        })
    })?;
    Some(more)
}

fn read_value(message: &[u8]) -> Option<ValueView<'_>> {
    let mut view = ValueView::default();
    for_each_field(message, |number, field| {
        match (number, field) {
            (KEY, Field::Bytes(key)) => view.key = key,
            (VALUE, Field::Bytes(value)) => view.value = value,
            (REVISION, Field::Number(revision)) => view.revision = revision,
            (CREATED_REVISION, Field::Number(revision)) => view.created_revision = revision,
            (EXPIRES_MS, Field::Number(time)) => view.expires_ms = time,
            _ => {}
        }
        Some(())
    })?;
    Some(view)
}

enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

fn for_each_field<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u32, Field<'a>) -> Option<()>,
) -> Option<()> {
    while !message.is_empty() {
        match decode_key(&mut message).ok()? {
            (number, WireType::Varint) => {
                visit(number, Field::Number(decode_varint(&mut message).ok()?))?;
            }
            (number, WireType::LengthDelimited) => {
                let length = decode_varint(&mut message).ok()? as usize;
                visit(number, Field::Bytes(message.split_off(..length)?))?;
            }
            (number, kind) => {
                skip_field(kind, number, &mut message, DecodeContext::default()).ok()?;
            }
        }
    }
    Some(())
}

fn encode_bytes(number: u32, bytes: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without `..`, so that a new field fails to compile here.
    fn samples() -> Vec<v1::Value> {
        let bound = Some(v1::Binding { to: Some(v1::binding::To::NodeId(7)) });
        let sample = |(size, binding, expires_ms): (usize, Option<v1::Binding>, u64)| v1::Value {
            key: format!("größe/{size}"),
            value: vec![0xff; size],
            revision: u64::MAX >> (size % 64),
            created_revision: 1,
            binding,
            expires_ms,
        };
        [(0, None, 0), (127, bound, 1), (70_000, None, 1 << 42)].map(sample).into()
    }

    fn view(value: &v1::Value) -> ValueView<'_> {
        let &v1::Value { ref key, ref value, revision, created_revision, expires_ms, .. } = value;
        ValueView { key: key.as_bytes(), value, revision, created_revision, expires_ms }
    }

    fn generated(more: bool) -> Vec<u8> {
        let part = v1::SnapshotValuesResponse { values: samples(), revision: 300, more };
        v1::ReadValuesResponse { part: Some(part), number: 0 }.encode_to_vec()
    }

    #[test]
    fn a_part_has_the_bytes_of_the_generated_message() {
        for more in [false, true] {
            let mut writer = PartWriter::default();
            for value in samples() {
                assert!(writer.try_add(&view(&value), value.binding.as_ref(), usize::MAX));
            }
            assert_eq!(read_response(&writer.finish(300, more)), generated(more));
        }
    }

    #[test]
    fn a_generated_message_is_read_whole_or_not_at_all() {
        for more in [false, true] {
            let (response, mut values) = (generated(more), Vec::new());
            assert_eq!(read_part(&response, &mut values), Some(more));
            assert_eq!(values, samples().iter().map(view).collect::<Vec<_>>());
            assert_eq!(read_part(&response[..response.len() - 1], &mut values), None);
        }
    }

    #[test]
    fn only_the_first_value_may_exceed_the_limit() {
        let (mut writer, samples) = (PartWriter::default(), samples());
        assert!(writer.try_add(&view(&samples[2]), None, 100));
        assert!(!writer.try_add(&view(&samples[0]), None, 100));
    }
}
