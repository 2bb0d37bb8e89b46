//! Reads the messages of a response from its frames, without the layers of HTTP and gRPC.

use bytes::Bytes;
use tonic::{Code, Status};
use zlayer_net::frames::{OK_TRAILERS, decode_trailers};
use zlayer_wire::{Message, calls};

use super::direct_pool::DirectCall;
use super::framed_calls::{FramedBody, Received, append};

/// Largest message that is accepted from a server, in bytes.
pub(super) const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The connection that a response arrives on.
pub(super) enum Source {
    Shared(FramedBody),
    Direct(DirectCall),
}

/// The response to a call that the server has accepted. Dropping it before its end cancels the call.
pub(crate) struct FramedResponse {
    /// `None` after the end.
    source: Option<Source>,
    unread: Bytes,
}

impl FramedResponse {
    /// Begin with the first thing that was received; `None` means that the connection has ended.
    ///
    /// # Errors
    /// The server has refused the call, or has not answered.
    pub(super) fn begin(source: Source, first: Option<Received>) -> Result<Self, Status> {
        let mut response = Self { source: Some(source), unread: Bytes::new() };
        response.add(first)?;
        Ok(response)
    }

    /// Return the next message; `None` at the end of the response.
    ///
    /// # Errors
    /// The call's status, unless that is `OK`.
    pub(super) async fn message<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        loop {
            if let Some(message) = calls::take_message(&mut self.unread) {
                return message.map(Some).map_err(|error| Status::internal(error.to_string()));
            }
            if self.source.is_none() {
                return Ok(None);
            }
            self.receive().await?;
        }
    }

    /// Wait for the end of the response, and return its only message.
    ///
    /// # Errors
    /// As [`FramedResponse::message`].
    pub(super) async fn only_message<T: Message + Default>(mut self) -> Result<T, Status> {
        while self.source.is_some() {
            self.receive().await?;
        }
        self.message().await?.ok_or_else(|| Status::internal("a response has no message"))
    }

    async fn receive(&mut self) -> Result<(), Status> {
        if self.unread.len() > RESPONSE_BYTES_MAX {
            return Err(Status::out_of_range("a response is larger than the limit"));
        }
        let received = match &mut self.source {
            Some(Source::Shared(body)) => body.receive().await,
            Some(Source::Direct(call)) => call.receive().await.ok(),
            None => None,
        };
        self.add(received)
    }

    fn add(&mut self, received: Option<Received>) -> Result<(), Status> {
        match received.ok_or_else(|| Status::unavailable("connection closed"))? {
            Received::Part(part) => append(&mut self.unread, part),
            Received::End(trailers) => {
                self.source = None;
                if trailers != OK_TRAILERS {
                    let status = Status::from_header_map(&decode_trailers(&trailers));
                    let status =
                        status.unwrap_or_else(|| Status::internal("a response has no status"));
                    if status.code() != Code::Ok {
                        return Err(status);
                    }
                }
            }
        }
        Ok(())
    }
}
