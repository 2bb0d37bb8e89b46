//! Answers the frequent calls of the compact transport without the layers of HTTP and gRPC.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::StreamBody;
use hyper::body::Frame;
use tonic::body::Body;
use tonic::{Request, Status};
use zlayer_server_sessions::session::connection::CallSource;
use zlayer_wire::v1::coordination_service_server::CoordinationService;
use zlayer_wire::{Message, calls, v1, with_frequent_calls};

use super::service::Coordination;

type Answering = BoxFuture<'static, Result<Response<Body>, Infallible>>;

macro_rules! dispatch {
    (
        unary { $($name:ident: $method:ident($request:ident) -> $response:ident;)* }
        parts { $($parts_name:ident: $parts_method:ident($parts_request:ident) -> $part:ident;)* }
    ) => {
        /// Begin to answer a call. Returns `None` for any other method, and for a message that
        /// can't be decoded: the generated service answers or refuses those.
        pub(crate) fn answer(
            service: &Arc<Coordination>,
            caller: &CallSource,
            method: &str,
            message: &[u8],
        ) -> Option<Answering> {
            let service = Arc::clone(service);
            match method {
                $(stringify!($name) => {
                    let request = decode::<v1::$request>(message, caller)?;
                    Some(Box::pin(async move {
                        let result = service.$method(request).await;
                        let only = |message| stream::once(ready(Ok(message)));
                        Ok(respond(result.map(|response| encode(only(response.into_inner())))))
                    }))
                })*
                $(stringify!($parts_name) => {
                    let request = decode::<v1::$parts_request>(message, caller)?;
                    Some(Box::pin(async move {
                        let result = service.$parts_method(request).await;
                        Ok(respond(result.map(|response| encode(response.into_inner()))))
                    }))
                })*
                _ => None,
            }
        }
    };
}

with_frequent_calls!(dispatch);

fn decode<T: Message + Default>(message: &[u8], caller: &CallSource) -> Option<Request<T>> {
    let mut request = Request::new(T::decode(message).ok()?);
    request.extensions_mut().insert(caller.clone());
    Some(request)
}

fn encode<T: Message>(
    messages: impl Stream<Item = Result<T, Status>> + Send + 'static,
) -> BoxStream<'static, Result<Bytes, Status>> {
    messages.map_ok(|message| calls::encode_message(&message).into()).boxed()
}

fn respond(result: Result<BoxStream<'static, Result<Bytes, Status>>, Status>) -> Response<Body> {
    let messages = match result {
        Ok(messages) => messages,
        Err(status) => return status.into_http(),
    };
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames =
        messages.map_ok(Frame::data).chain(stream::once(ready(Ok(Frame::trailers(trailers)))));
    Response::new(Body::new(StreamBody::new(frames)))
}
