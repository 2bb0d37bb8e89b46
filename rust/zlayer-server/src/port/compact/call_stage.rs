//! The stages of one call in frames, and the frames of its response.

use std::borrow::Cow;
use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;
use zlayer_net::frames::{
    FrameKind, FrameWriter, OK_TRAILERS, PART_BYTES, WINDOW_BYTES, encode_trailers,
};

use crate::coordination::frequent_calls::{FrequentAnswer, Messages};
use crate::port::connection_service::Answer;

/// The payload of the frame that ends a response.
type Trailers = Cow<'static, [u8]>;

pub(super) enum Stage {
    Receiving(Vec<u8>),
    /// A generated service is answering.
    Waiting(Answer),
    /// A frequent method is answering.
    Frequent(FrequentAnswer),
    Sending {
        source: Source,
        rest: Bytes,
        unconfirmed: usize,
    },
}

/// The body of a response.
pub(super) enum Source {
    Grpc(Body),
    Messages(Messages),
}

impl Source {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<ControlFlow<Trailers, Bytes>> {
        let body = match self {
            Self::Messages(messages) => {
                return Poll::Ready(messages.next().map_or(Break(OK_TRAILERS.into()), Continue));
            }
            Self::Grpc(body) => body,
        };
        let next = ready!(Pin::new(body).poll_frame(cx));
        let next = next.unwrap_or_else(|| Err(Status::internal("a response has no status")));
        Poll::Ready(match next.map(Frame::into_data) {
            Ok(Ok(data)) => Continue(data),
            Ok(Err(last)) => {
                Break(encode_trailers(&last.into_trailers().unwrap_or_default()).into())
            }
            Err(status) => Break(trailers_of(status)),
        })
    }
}

fn trailers_of(status: Status) -> Trailers {
    encode_trailers(status.into_http::<()>().headers()).into()
}

impl Stage {
    /// Queue parts of the response until `out` has `full` bytes. Ready once its end is queued.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        number: u32,
        out: &mut FrameWriter,
        full: usize,
    ) -> Poll<()> {
        let trailers = ready!(self.poll_body(cx, number, out, full));
        out.numbered(FrameKind::ResponseEnd, number, &trailers);
        Poll::Ready(())
    }

    fn poll_body(
        &mut self,
        cx: &mut Context<'_>,
        number: u32,
        out: &mut FrameWriter,
        full: usize,
    ) -> Poll<Trailers> {
        // Poll the method even without space in `out`: other connections may wait for something
        // that it holds.
        let accepted = match self {
            Self::Waiting(answer) => {
                let Ok(response) = ready!(Pin::new(answer).poll(cx));
                let (head, body) = response.into_parts();
                if head.headers.contains_key(Status::GRPC_STATUS) {
                    return Poll::Ready(encode_trailers(&head.headers).into());
                }
                Some(Source::Grpc(body))
            }
            Self::Frequent(answer) => match ready!(answer.as_mut().poll(cx)) {
                Ok(messages) => Some(Source::Messages(messages)),
                Err(status) => return Poll::Ready(trailers_of(status)),
            },
            Self::Receiving(_) | Self::Sending { .. } => None,
        };
        if let Some(source) = accepted {
            out.numbered(FrameKind::Response, number, &[]);
            *self = Self::Sending { source, rest: Bytes::new(), unconfirmed: 0 };
        }
        let Self::Sending { source, rest, unconfirmed } = self else { return Poll::Pending };
        while out.queued_bytes() < full && *unconfirmed < WINDOW_BYTES {
            if rest.is_empty() {
                *rest = match ready!(source.poll_next(cx)) {
                    Continue(data) => data,
                    Break(trailers) => return Poll::Ready(trailers),
                };
            }
            let part = rest.split_to(rest.len().min(PART_BYTES));
            *unconfirmed += part.len();
            out.numbered(FrameKind::Response, number, &part);
        }
        Poll::Pending
    }
}
