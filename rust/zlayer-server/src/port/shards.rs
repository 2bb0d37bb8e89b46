//! The I/O threads that serve connections: each has a single-threaded runtime, and a connection
//! stays on its thread.
//!
//! A work-stealing runtime would wake a second thread for nearly every beat to look for work to
//! steal, and a beat is only some microseconds of work.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::thread::JoinHandle;

use futures_util::FutureExt;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::sync::CancellationToken;

/// The I/O threads. Dropping this ends them, and drops what still runs on them.
pub(crate) struct Shards {
    name: &'static str,
    threads: Vec<Shard>,
    end: CancellationToken,
}

/// One I/O thread.
struct Shard {
    handle: Handle,
    /// Number of sockets that it serves.
    load: Arc<AtomicUsize>,
    thread: JoinHandle<()>,
}

/// Counts a socket on its thread until dropped.
pub(crate) struct Load(Arc<AtomicUsize>);

impl Load {
    /// Continue serving the socket in a new task on this thread, so that the memory of the present
    /// task is freed.
    pub(crate) fn continue_with(self, serve: impl Future<Output = ()> + Send + 'static) {
        // Not an async block, which would hold the future twice.
        tokio::spawn(serve.map(move |()| drop(self)));
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Shards {
    /// Make an empty set, whose threads will have this name and a number.
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, threads: Vec::new(), end: CancellationToken::new() }
    }

    /// Start `count` threads.
    ///
    /// # Errors
    /// The operating system's error. The earlier threads are stopped.
    pub(crate) fn start(count: usize) -> io::Result<Self> {
        let mut shards = Self::new("zlayer-io");
        for _ in 0..count {
            shards.add()?;
        }
        Ok(shards)
    }

    /// Start another thread.
    pub(super) fn add(&mut self) -> io::Result<()> {
        // The thread comes first: if it failed to start, a task could not drop the runtime.
        let (hand_over, runtimes) = channel::<Runtime>();
        let until = self.end.clone();
        let thread = std::thread::Builder::new()
            .name(format!("{}-{}", self.name, self.count()))
            .spawn(move || {
                if let Ok(runtime) = runtimes.recv() {
                    runtime.block_on(until.cancelled());
                }
            })?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        // The thread waits for it, so this can't fail.
        drop(hand_over.send(runtime));
        self.threads.push(Shard { handle, load: Arc::default(), thread });
        Ok(())
    }

    /// Return the number of threads.
    pub(super) fn count(&self) -> usize {
        self.threads.len()
    }

    /// Whether a thread serves no socket.
    pub(super) fn has_idle(&self) -> bool {
        self.threads.iter().any(|shard| shard.load.load(Ordering::Relaxed) == 0)
    }

    /// Run a socket's future on the thread that serves the fewest sockets. It has to keep its
    /// [`Load`] while the socket is open.
    pub(crate) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        serve: impl FnOnce(Load) -> F,
    ) {
        let least = self.threads.iter().min_by_key(|shard| shard.load.load(Ordering::Relaxed));
        let Some(shard) = least else { return };
        shard.load.fetch_add(1, Ordering::Relaxed);
        shard.handle.spawn(serve(Load(Arc::clone(&shard.load))));
    }
}

impl Drop for Shards {
    fn drop(&mut self) {
        self.end.cancel();
        for shard in self.threads.drain(..) {
            // The runtime has reported a panic already.
            let _ = shard.thread.join();
        }
    }
}
