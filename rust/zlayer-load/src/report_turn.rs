//! Our report stream as a connection that beats in turn.

use std::future::poll_fn;
use std::time::Duration;

use zlayer_client::session::{Identity, Link, LinkEvent, Transport, Trust};
use zlayer_wire::v1::{Hello, ReportStatusRequest};

use crate::turn_driver::Turn;

/// As a worker's session has it by default.
const USER_TIMEOUT: Duration = Duration::from_secs(12);

/// Address and identity of a connection.
#[derive(Clone)]
pub struct Target {
    /// `host:port` of the server.
    pub address: String,
    /// CA and name of the server.
    pub trust: Trust,
    /// Client certificate and key.
    pub identity: Identity,
    /// Incarnation to send in the hello.
    pub incarnation: u64,
    /// Opens the watch as well, as a worker does.
    pub watch: bool,
    /// The transport that the server has to choose.
    pub transport: Transport,
}

/// An open session without pacing.
pub struct ReportTurn {
    link: Link,
    seq: u64,
}

impl ReportTurn {
    /// Dial and send the hello.
    ///
    /// # Errors
    /// Why the connection or the hello failed.
    pub async fn open(target: Target) -> Result<Self, String> {
        let Target { address, trust, identity, transport, .. } = &target;
        let link = Link::open(address, trust, identity, USER_TIMEOUT, *transport)
            .await
            .map_err(|failure| failure.to_string())?;
        if link.transport() != *transport {
            return Err("the server has no compact transport: choose grpc".into());
        }
        let mut turn = Self { link, seq: 0 };
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let incarnation = target.incarnation;
        let hello = Hello { incarnation, version, ..Hello::default() };
        turn.ask(ReportStatusRequest { hello: Some(hello), ..ReportStatusRequest::default() })
            .await?;
        if target.watch {
            turn.link.watch(0);
        }
        Ok(turn)
    }

    /// Open the watch, and wait for its first response.
    pub(crate) async fn watch(&mut self) -> Result<(), String> {
        self.link.watch(0);
        loop {
            match poll_fn(|cx| self.link.poll_event(cx)).await {
                LinkEvent::Assignments(_) => return Ok(()),
                LinkEvent::Ended(failure) | LinkEvent::WatchEnded(failure) => {
                    return Err(failure.to_string());
                }
                LinkEvent::Ack(_) => {}
            }
        }
    }

    /// Leave: report it, wait for the answer and close.
    pub(crate) async fn leave(mut self) -> Result<(), String> {
        self.ask(ReportStatusRequest { leaving: true, ..ReportStatusRequest::default() }).await?;
        self.link.close().await;
        Ok(())
    }

    async fn ask(&mut self, report: ReportStatusRequest) -> Result<(), String> {
        self.seq += 1;
        self.link.send(ReportStatusRequest { seq: self.seq, ..report });
        loop {
            match poll_fn(|cx| self.link.poll_event(cx)).await {
                LinkEvent::Ack(ack) if ack.seq == self.seq => return Ok(()),
                LinkEvent::Ended(failure) => return Err(failure.to_string()),
                LinkEvent::Ack(_) | LinkEvent::Assignments(_) | LinkEvent::WatchEnded(_) => {}
            }
        }
    }
}

impl Turn for ReportTurn {
    async fn beat(&mut self) -> Result<(), String> {
        self.ask(ReportStatusRequest::default()).await
    }
}
