//! The first attempt of a blocking read: one write and one read of an idle direct connection, without
//! a ticket, a task or a timer.
//!
//! It has no rules of its own. A read may be repeated, so after anything but a prompt success the
//! caller makes the ordinary call, which retries, times out and reports errors.

use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;
use zlayer_core::state::ValueRead;
use zlayer_requests::StoredValue;
pub use zlayer_wire::value_parts::ValueView;
use zlayer_wire::value_parts::read_part;
use zlayer_wire::{Message, calls, v1};

use super::documents::stored_value;
use crate::session::channel::Channel;
use crate::value_messages::read_message;

/// Tries reads in the calling thread. Each method returns `None` if the ordinary call is needed.
pub struct DirectReads {
    pub(super) channel: Channel,
    /// Cancelled when the client is stopped.
    pub(super) stopping: CancellationToken,
    /// Longest wait for a response.
    pub(super) limit: Duration,
}

/// The body of a response with values.
pub struct EncodedValues(Bytes);

impl EncodedValues {
    /// Return the values; `None` if the body is malformed.
    pub fn views(&self) -> Option<Vec<ValueView<'_>>> {
        let (mut values, mut body) = (Vec::new(), &*self.0);
        loop {
            let (response, rest) = calls::split_message(body)?;
            if !read_part(response, &mut values)? {
                return Some(values);
            }
            body = rest;
        }
    }
}

impl DirectReads {
    /// Read the value of a key, which may not exist.
    pub fn get(&self, key: String, stale: bool) -> Option<Option<StoredValue>> {
        let mut body = self.call("GetValue", &v1::GetValueRequest { key, stale })?;
        let response: v1::GetValueResponse = calls::take_message(&mut body)?.ok()?;
        Some(response.value.map(stored_value))
    }

    /// Read the values of those keys that exist, sorted and at one revision.
    pub fn get_many(&self, keys: Vec<String>, stale: bool) -> Option<EncodedValues> {
        let kind = Some(read_message(ValueRead::Get { keys }));
        self.call("ReadValues", &v1::ReadValuesRequest { stale, kind }).map(EncodedValues)
    }

    fn call(&self, method: &str, request: &impl Message) -> Option<Bytes> {
        if self.stopping.is_cancelled() {
            return None;
        }
        self.channel.try_directly(&calls::encode_request(method, request), self.limit)
    }
}
