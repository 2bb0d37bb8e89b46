//! The task of one worker connection: polls its transport, and closes it when it is idle, too old
//! or ended.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};
use zlayer_net::limits::Permit;
use zlayer_net::refusal::SessionRefusal;
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::state::Sessions;

use super::transport::Transport;

/// Time to flush the last statuses of a connection that ends, before it is closed. It is well below
/// the second in which a removed node's connection has to be closed.
const LINGER: Duration = Duration::from_millis(250);

/// Idle timeout of a connection that has made calls. A lock holder renews several times within it.
const CALLER_IDLE_MAX: Duration = Duration::from_secs(60);

/// Maximum rounds in one poll before the task yields. A heartbeat takes two.
const ROUNDS_MAX: usize = 16;

/// The purpose of the connection's timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TimerPhase {
    /// No stream keeps the connection open: it is closed when the timer fires.
    Idle,
    /// The connection is in use, until its maximum age or the expiry of its certificate.
    InUse,
    /// The connection is shutting down, and is closed when the timer fires.
    Ending,
}

/// Drives one connection until it ends. Dropping it closes the socket and ends its sessions.
pub(crate) struct ConnectionDriver<T> {
    sessions: Arc<Sessions>,
    connection: Arc<Connection>,
    transport: T,
    /// Waker of `connection`, with which transport and timer are polled.
    waker: Waker,
    timer: Pin<Box<Sleep>>,
    phase: TimerPhase,
    ends_at: Instant,
    end_reason: SessionRefusal,
    _permit: Permit,
}

impl<T: Transport> ConnectionDriver<T> {
    pub(crate) fn new(
        sessions: Arc<Sessions>,
        connection: Arc<Connection>,
        transport: T,
        permit: Permit,
    ) -> Self {
        let waker = Waker::from(Arc::clone(&connection));
        let (ends_at, end_reason) = end_of_life(&sessions, &connection);
        let timer =
            Box::pin(sleep_until(Instant::now() + sessions.common.limits.first_request_timeout()));
        Self {
            sessions,
            connection,
            transport,
            waker,
            timer,
            phase: TimerPhase::Idle,
            ends_at,
            end_reason,
            _permit: permit,
        }
    }

    /// Poll transport and timer once; ready when the connection has ended.
    fn round(&mut self) -> Poll<()> {
        // A call that ends within one poll never sets the timer to `ends_at`.
        if self.connection.makes_calls() && Instant::now() >= self.ends_at {
            self.connection.end(self.end_reason);
        }
        let cx = &mut Context::from_waker(&self.waker);
        if self.transport.poll(cx, &self.connection).is_ready() {
            return Poll::Ready(());
        }
        self.poll_timer()
    }

    fn poll_timer(&mut self) -> Poll<()> {
        let in_use = self.connection.is_held_open();
        if self.phase != TimerPhase::Ending && self.connection.ending().is_some() {
            // The streams see the ending in this round or the next one, before the socket is
            // closed.
            self.set_timer(TimerPhase::Ending, Instant::now() + LINGER);
            self.transport.shut_down();
        } else if self.phase == TimerPhase::Idle && in_use {
            self.set_timer(TimerPhase::InUse, self.ends_at);
        } else if (self.phase == TimerPhase::InUse && !in_use)
            || (self.phase == TimerPhase::Idle && self.connection.take_called())
        {
            self.set_timer(TimerPhase::Idle, Instant::now() + self.idle_max());
        }
        if self.timer.as_mut().poll(&mut Context::from_waker(&self.waker)).is_pending() {
            return Poll::Pending;
        }
        if self.phase == TimerPhase::InUse {
            self.connection.end(self.end_reason);
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Time without a stream after which the connection is closed.
    fn idle_max(&self) -> Duration {
        let idle_max = self.sessions.common.limits.first_request_timeout();
        if self.connection.makes_calls() { CALLER_IDLE_MAX.max(idle_max) } else { idle_max }
    }

    fn set_timer(&mut self, phase: TimerPhase, deadline: Instant) {
        self.phase = phase;
        self.timer.as_mut().reset(deadline);
        // A reset timer is registered by the next poll; make sure that there is one.
        self.waker.wake_by_ref();
    }
}

impl<T: Transport> Future for ConnectionDriver<T> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        this.connection.inner_waker.begin(cx.waker());
        for _ in 0..ROUNDS_MAX {
            if this.round().is_ready() {
                return Poll::Ready(());
            }
            if this.connection.inner_waker.try_sleep() {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<T> Drop for ConnectionDriver<T> {
    fn drop(&mut self) {
        if let Some(limit) = self.connection.socket.end().filter(|end| end.is_limit()) {
            let node_id = self.connection.node_id;
            let address = self.connection.address;
            tracing::warn!(
                node_id,
                %address,
                why = %limit,
                "closed a connection that exceeded a limit"
            );
        }
        self.connection.inner_waker.release();
        self.sessions.registry.remove(&self.connection);
        self.sessions.metrics.connections_closed.add(1);
    }
}

/// When the connection must end, and why: its maximum age or the end of its certificate, whichever
/// comes first.
fn end_of_life(sessions: &Sessions, connection: &Connection) -> (Instant, SessionRefusal) {
    // ± 10 %, by a hash of the connection's id: connections opened together end at different times.
    let age_ms = sessions.common.limits.connection_age_ms;
    let spread = connection.id.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
    let age_ms = age_ms - age_ms / 10 + (((age_ms / 5) * spread) >> 32);
    let valid_ms = connection.not_after.0.saturating_sub(sessions.common.cluster_clock.now().0);
    let after = |ms| Instant::now() + Duration::from_millis(ms);
    if valid_ms < age_ms {
        (after(valid_ms), SessionRefusal::CertificateExpired)
    } else {
        (after(age_ms), SessionRefusal::Aged)
    }
}

#[cfg(test)]
mod tests;
