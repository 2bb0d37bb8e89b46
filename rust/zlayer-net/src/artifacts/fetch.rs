//! Fetches an artifact from whichever server has it, and resumes on the next one when a connection
//! breaks; stores a task's outputs in the same way.

use std::hash::{BuildHasher, RandomState};
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::error::{ArtifactError, Reason};
use super::link::{Link, Source, Verb};
use super::partial::Partial;
use crate::error::NodeError;
use crate::wake_fd::WakeFd;

/// Name of the threads of transfers.
pub const THREAD_NAME: &str = "zlayer-artifact";

/// Pause after the first round that failed; it doubles up to [`PAUSE_MAX`]. A lagging server has
/// caught up by then.
const PAUSE_FIRST: Duration = Duration::from_millis(50);

/// Longest pause between two rounds. A thousand waiting workers then cost a server a few hundred
/// handshakes a second.
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// What to fetch, and where to put it.
pub struct Wanted<'a> {
    /// The file's digest, in hexadecimal.
    pub sha256: &'a str,
    /// The file's size in bytes.
    pub size: u64,
    /// Where to store the file.
    pub path: &'a Path,
    /// Bytes that must stay free on the disk.
    pub spare_bytes: u64,
    /// Time without progress after which no further round begins. Waiting for a busy server counts
    /// as progress.
    pub patience: Duration,
}

/// Exponential backoff between attempts, with jitter so that callers do not retry in step.
pub struct Backoff(Duration);

impl Default for Backoff {
    fn default() -> Self {
        Self(PAUSE_FIRST)
    }
}

impl Backoff {
    /// Sleep until the next attempt is due.
    ///
    /// # Errors
    /// The transfer was cancelled.
    pub fn wait(&mut self, cancel: &CancellationToken) -> Result<(), ArtifactError> {
        let percent = u32::try_from(RandomState::new().hash_one(0) % 50).unwrap_or(0) + 50;
        std::thread::sleep(self.0 * percent / 100);
        self.0 = (self.0 * 2).min(PAUSE_MAX);
        if cancel.is_cancelled() { Err(ArtifactError::cancelled()) } else { Ok(()) }
    }
}

/// Make sure that the file exists, verified and on disk. `sources` is called again for each round.
///
/// # Errors
/// No source delivered the file, the disk failed, or the transfer was cancelled.
pub fn fetch(
    wanted: &Wanted<'_>,
    sources: impl Fn() -> Vec<Source>,
    cancel: &CancellationToken,
) -> Result<(), ArtifactError> {
    let mut backoff = Backoff::default();
    let mut partial = loop {
        if wanted.path.metadata().is_ok_and(|metadata| metadata.len() == wanted.size) {
            return Ok(());
        }
        match Partial::open(wanted.path, (wanted.sha256, wanted.size), wanted.spare_bytes) {
            Err(error) if error.reason == Reason::Busy => backoff.wait(cancel)?,
            opened => break opened?,
        }
    };
    let mut last_progress = Instant::now();
    let mut furthest = partial.received();
    // A partial file from an earlier process may be damaged, so the first mismatch may not be a
    // server's fault.
    let mut may_start_over = furthest > 0;
    loop {
        let mut failures = Vec::new();
        for source in sources() {
            let Err(error) = fetch_from(&source, wanted, &mut partial, cancel) else {
                return Ok(());
            };
            if error.reason == Reason::Disk || cancel.is_cancelled() {
                return Err(error);
            }
            if error.reason == Reason::Busy || partial.received() > furthest {
                last_progress = Instant::now();
                furthest = furthest.max(partial.received());
            }
            failures.push((source.label, error));
        }
        let summary = format!("can't fetch the artifact {}", wanted.sha256);
        let error = ArtifactError::combine(&summary, &failures);
        let is_retried = error.reason == Reason::Corrupt && std::mem::take(&mut may_start_over);
        if last_progress.elapsed() >= wanted.patience && !is_retried {
            return Err(error);
        }
        backoff.wait(cancel)?;
    }
}

fn fetch_from(
    source: &Source,
    wanted: &Wanted<'_>,
    partial: &mut Partial,
    cancel: &CancellationToken,
) -> Result<(), ArtifactError> {
    let (mut link, size) =
        Link::request(source, wanted.sha256, Verb::Get { offset: partial.received() })?;
    let result = if size == wanted.size {
        partial.complete(|chunk| link.read_exact(chunk), cancel)
    } else {
        let message = format!("its copy has {size} bytes instead of {}", wanted.size);
        Err(ArtifactError::new(Reason::Corrupt, message))
    };
    drop(link);
    if result.as_ref().is_err_and(|error| error.reason == Reason::Corrupt) {
        // Ask the server to verify its copy. The result shows in the next attempt.
        let _ = Link::request(source, wanted.sha256, Verb::Check);
    }
    result
}

/// Send the outputs of a task of the lane `fence` to one server after another, until a majority has
/// them.
///
/// # Errors
/// No server accepted the file.
pub fn keep(
    (sha256, size): (&str, u64),
    (path, fence): (&Path, u64),
    sources: &[Source],
    cancel: &CancellationToken,
) -> Result<(), ArtifactError> {
    let mut failures = Vec::new();
    for source in sources {
        let sent = Link::request(source, sha256, Verb::Keep { size, fence }).and_then(
            |(mut link, offset)| {
                link.send_file(path, offset, cancel)?;
                link.receive_upload_response(size)
            },
        );
        match sent {
            Ok(_) => return Ok(()),
            Err(error) if error.reason == Reason::TooLarge || cancel.is_cancelled() => {
                return Err(error);
            }
            Err(error) => failures.push((source.label.clone(), error)),
        }
    }
    Err(ArtifactError::combine("no server has stored them", &failures))
}

/// A worker's transfer, on its own thread. Dropping it cancels it.
pub struct ArtifactFetch {
    ended: Arc<(WakeFd, OnceLock<Result<(), ArtifactError>>)>,
    cancel: CancellationToken,
}

impl ArtifactFetch {
    /// Run `transfer` on a thread of its own.
    ///
    /// # Errors
    /// The thread or its descriptor can't be created.
    pub fn start(
        transfer: impl FnOnce(&CancellationToken) -> Result<(), ArtifactError> + Send + 'static,
    ) -> Result<Self, NodeError> {
        let ended = Arc::new((WakeFd::new()?, OnceLock::new()));
        let cancel = CancellationToken::new();
        let handle = Self { ended: Arc::clone(&ended), cancel: cancel.clone() };
        let run = move || {
            ended.1.get_or_init(|| transfer(&cancel));
            ended.0.wake();
        };
        let thread = std::thread::Builder::new().name(THREAD_NAME.into()).spawn(run);
        thread.map_err(|error| NodeError::io("start the thread of a transfer", error))?;
        Ok(handle)
    }

    /// A descriptor that is readable once the fetch has ended. Lives as long as `self`.
    pub fn wake_fd(&self) -> RawFd {
        self.ended.0.fd()
    }

    /// Why the fetch failed; `None` while it runs, and after a success.
    pub fn error(&self) -> Option<&ArtifactError> {
        self.ended.1.get()?.as_ref().err()
    }

    /// Cancel the transfer, keeping the data that has arrived.
    pub fn cancel(&self) {
        self.cancel.cancel();
    }
}

impl Drop for ArtifactFetch {
    fn drop(&mut self) {
        self.cancel();
    }
}
