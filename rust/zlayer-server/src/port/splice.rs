//! Splices a connection to the Enrollment service, byte for byte, within limits.
//!
//! The limits are enforced here because the service sees only the splice's end and can't tell peers
//! apart.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, sleep_until, timeout};

/// Bytes copied at once. A Register call with its TLS records fits.
const CHUNK_BYTES: usize = 8 * 1024;

/// Limits of one splice.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SpliceLimits {
    /// Maximum bytes in each direction.
    pub(crate) bytes_max: u64,
    /// Maximum time without a byte in either direction.
    pub(crate) idle: Duration,
    /// Maximum total time.
    pub(crate) total: Duration,
}

/// How a splice ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpliceEnd {
    /// Both sides have closed.
    Done,
    /// The Enrollment service does not listen.
    Unavailable,
    /// A side reset the connection.
    Reset,
    /// More bytes than the limit were sent.
    Bytes,
    /// No byte was sent for too long.
    Idle,
    /// The total time was over.
    Total,
    /// The splice was evicted by a newer connection.
    Limit,
}

impl SpliceEnd {
    /// The reason, as a suffix of the metric's name.
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Unavailable => "unavailable",
            Self::Reset => "reset",
            Self::Bytes => "bytes",
            Self::Idle => "idle",
            Self::Total => "total",
            Self::Limit => "limit",
        }
    }
}

/// Copy `first` and then everything from `outer` to the socket at `path`, and everything from there
/// back.
pub(crate) async fn splice(
    mut outer: TcpStream,
    first: Vec<u8>,
    path: &Path,
    limits: SpliceLimits,
) -> SpliceEnd {
    let life = async {
        let Ok(mut inner) = UnixStream::connect(path).await else {
            return SpliceEnd::Unavailable;
        };
        if inner.write_all(&first).await.is_err() {
            return SpliceEnd::Reset;
        }
        join(&mut outer, &mut inner, first.len() as u64, limits).await
    };
    timeout(limits.total, life).await.unwrap_or(SpliceEnd::Total)
}

async fn join(
    outer: &mut TcpStream,
    inner: &mut UnixStream,
    sent: u64,
    limits: SpliceLimits,
) -> SpliceEnd {
    let (from_outer, to_outer) = outer.split();
    let (from_inner, to_inner) = inner.split();
    let activity = Activity::new();
    let up = pump(from_outer, to_inner, limits.bytes_max.saturating_sub(sent), &activity);
    let down = pump(from_inner, to_outer, limits.bytes_max, &activity);
    tokio::select! {
        ended = async { tokio::try_join!(up, down) } => match ended {
            Ok(_) => SpliceEnd::Done,
            Err(error) if error.kind() == io::ErrorKind::QuotaExceeded => SpliceEnd::Bytes,
            Err(_) => SpliceEnd::Reset,
        },
        () = activity.silence(limits.idle) => SpliceEnd::Idle,
    }
}

/// Copy bytes one way until the end of the stream, then shut down the other side.
async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut budget: u64,
    activity: &Activity,
) -> io::Result<()> {
    let mut chunk = vec![0_u8; CHUNK_BYTES];
    loop {
        let count = from.read(&mut chunk).await?;
        if count == 0 {
            return to.shutdown().await;
        }
        activity.record();
        budget = budget.checked_sub(count as u64).ok_or(io::ErrorKind::QuotaExceeded)?;
        to.write_all(&chunk[..count]).await?;
    }
}

/// When a byte was last copied, shared by both directions.
struct Activity {
    origin: Instant,
    last_ms: AtomicU64,
}

impl Activity {
    fn new() -> Self {
        Self { origin: Instant::now(), last_ms: AtomicU64::new(0) }
    }

    fn record(&self) {
        self.last_ms.store(self.origin.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    /// Wait until no byte has been copied for `idle`.
    async fn silence(&self, idle: Duration) {
        loop {
            let last = Duration::from_millis(self.last_ms.load(Ordering::Relaxed));
            let due = self.origin + last + idle;
            if Instant::now() >= due {
                return;
            }
            sleep_until(due).await;
        }
    }
}
