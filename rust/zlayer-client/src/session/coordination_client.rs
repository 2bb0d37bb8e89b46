//! The methods of `CoordinationService` on one connection.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use tonic::{Response, Status, Streaming};
use zlayer_wire::v1::coordination_service_client::CoordinationServiceClient;
use zlayer_wire::{Message, calls, v1, with_frequent_calls};

use super::direct_pool::DirectPool;
use super::framed_client::FramedClient;
use super::framed_response::{FramedResponse, RESPONSE_BYTES_MAX};
use super::h2_client::H2Client;

/// Makes calls on one connection. Over the compact transport, the frequent methods write and read
/// their frames themselves. All others are those of the generated client.
#[derive(Clone)]
pub(crate) struct Client(Arc<Transports>);

/// Shared by the clones of a client, until one of them needs the generated client mutably.
#[derive(Clone)]
struct Transports {
    generated: CoordinationServiceClient<H2Client>,
    /// `None` over HTTP/2.
    frames: Option<FramedClient>,
}

/// A response that has parts.
pub(crate) enum Parts<T> {
    Grpc(Box<Streaming<T>>),
    Frames(FramedResponse),
}

impl<T: Message + Default> Parts<T> {
    /// Return the next part; `None` at the end. Read to the end, or the call is cancelled.
    ///
    /// # Errors
    /// The call's status, unless that is `OK`.
    pub(crate) async fn message(&mut self) -> Result<Option<T>, Status> {
        match self {
            Self::Grpc(stream) => stream.message().await,
            Self::Frames(response) => response.message().await,
        }
    }
}

impl Client {
    pub(super) fn new(requests: H2Client, origin: http::Uri) -> Self {
        let frames = requests.framed_client().cloned();
        let generated = CoordinationServiceClient::with_origin(requests, origin);
        let generated = generated.max_decoding_message_size(RESPONSE_BYTES_MAX);
        Self(Arc::new(Transports { generated, frames }))
    }

    /// Return the direct connections, if this client has any.
    pub(super) fn direct_pool(&self) -> Option<Arc<DirectPool>> {
        self.0.frames.as_ref()?.direct.clone()
    }
}

macro_rules! frequent_methods {
    (
        unary { $($name:ident: $method:ident($request:ident) -> $response:ident;)* }
        parts { $($parts_name:ident: $parts_method:ident($parts_request:ident) -> $part:ident;)* }
    ) => {
        impl Client {
            $(pub(crate) async fn $method(
                &mut self,
                request: v1::$request,
            ) -> Result<Response<v1::$response>, Status> {
                let Some(frames) = &self.0.frames else {
                    return Box::pin(self.deref_mut().$method(request)).await;
                };
                let request = calls::encode_request(stringify!($name), &request);
                frames.call(request).await?.only_message().await.map(Response::new)
            })*

            $(pub(crate) async fn $parts_method(
                &mut self,
                request: v1::$parts_request,
            ) -> Result<Response<Parts<v1::$part>>, Status> {
                let Some(frames) = &self.0.frames else {
                    let response = Box::pin(self.deref_mut().$parts_method(request)).await?;
                    return Ok(response.map(Box::new).map(Parts::Grpc));
                };
                let request = calls::encode_request(stringify!($parts_name), &request);
                frames.call(request).await.map(Parts::Frames).map(Response::new)
            })*
        }
    };
}

with_frequent_calls!(frequent_methods);

impl Deref for Client {
    type Target = CoordinationServiceClient<H2Client>;

    fn deref(&self) -> &Self::Target {
        &self.0.generated
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut Arc::make_mut(&mut self.0).generated
    }
}
