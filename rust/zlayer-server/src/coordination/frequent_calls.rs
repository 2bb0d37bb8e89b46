//! Answers the frequent calls of the compact transport without the layers of HTTP and gRPC.

use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tonic::Status;
use zlayer_server_sessions::session::connection::CallSource;
use zlayer_wire::{Message, calls, v1, with_frequent_calls};

use super::caller::Caller;
use super::handlers::Coordination;

/// The messages of a response, each as a body carries it.
pub(crate) type Messages = Box<dyn Iterator<Item = Bytes> + Send>;

/// The answer to a frequent call.
pub(crate) type FrequentAnswer = BoxFuture<'static, Result<Messages, Status>>;

macro_rules! dispatch {
    (
        unary { $($name:ident: $method:ident($request:ident) -> $response:ident;)* }
        parts { $($parts_name:ident: $parts_method:ident($parts_request:ident) -> $part:ident;)* }
    ) => {
        /// Begin to answer a call. Returns `None` for any other method, and for a message that
        /// can't be decoded: the generated service answers or refuses those.
        pub(crate) fn answer(
            service: &Arc<Coordination>,
            source: &CallSource,
            method: &str,
            message: &[u8],
        ) -> Option<FrequentAnswer> {
            let begin = || (Arc::clone(service), Caller::from_source(&service.sessions, source));
            match method {
                $(stringify!($name) => {
                    let request = v1::$request::decode(message).ok()?;
                    let (service, caller) = begin();
                    Some(Box::pin(async move {
                        let response = service.$method(&caller?, request).await?;
                        Ok(boxed(once(calls::encode_message(&response))))
                    }))
                })*
                $(stringify!($parts_name) => {
                    let request = v1::$parts_request::decode(message).ok()?;
                    let (service, caller) = begin();
                    Some(Box::pin(async move {
                        let parts = service.$parts_method(&caller?, request).await?;
                        Ok(boxed(parts.map(|part| calls::prefix_message(&part))))
                    }))
                })*
                _ => None,
            }
        }
    };
}

with_frequent_calls!(dispatch);

fn boxed(messages: impl Iterator<Item = Vec<u8>> + Send + 'static) -> Messages {
    Box::new(messages.map(Bytes::from))
}
