//! Passes the core's `tracing` events to `_bridge/logs.py` through a bounded queue.
//!
//! Nothing is collected before [`start_logs`]. Events that don't fit into the queue are dropped and
//! counted. The reader polls a file descriptor, so it does not depend on an event loop.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwapOption;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::{Registry, reload};
use zlayer_net::wake_fd::WakeFd;

use crate::errors::CoreError;

/// Maximum number of queued events: a few seconds of the busiest logging.
const QUEUE_MAX: usize = 4096;
/// Maximum bytes of one field's text. Longer text is truncated.
const TEXT_MAX: usize = 2048;

/// One event: Unix time in seconds, level of Python's `logging`, target, message, and fields.
type LogEvent = (f64, u8, String, String, Vec<(&'static str, String)>);

#[derive(Default)]
struct Pending {
    events: VecDeque<LogEvent>,
    dropped: u64,
}

/// The queue from the core's threads to the single reader.
struct LogQueue {
    pending: Mutex<Pending>,
    wake: WakeFd,
    /// The process that created the queue. A forked child would share its descriptor, and could
    /// inherit a locked mutex.
    process: u32,
}

/// The current queue. In a forked child, this is the parent's queue until [`start_logs`] is called.
static QUEUE: ArcSwapOption<LogQueue> = ArcSwapOption::const_empty();

/// Handle for replacing the filter, because `tracing` allows only one global subscriber per
/// process.
static FILTER: Mutex<Option<reload::Handle<Targets, Registry>>> = Mutex::new(None);

/// Layer that puts events into the queue.
struct QueueLayer;

impl<S: Subscriber> Layer<S> for QueueLayer {
    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let Some(queue) = queue_of_this_process() else { return };
        let metadata = event.metadata();
        let mut text_fields = EventText::default();
        event.record(&mut text_fields);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let level = python_level(*metadata.level());
        queue.push((
            now.as_secs_f64(),
            level,
            metadata.target().to_owned(),
            text_fields.message,
            text_fields.fields,
        ));
    }
}

fn queue_of_this_process() -> Option<Arc<LogQueue>> {
    QUEUE.load_full().filter(|queue| queue.process == std::process::id())
}

impl LogQueue {
    fn new() -> PyResult<Self> {
        let wake = WakeFd::new().map_err(|error| CoreError::new_err(error.to_string()))?;
        Ok(Self { pending: Mutex::default(), wake, process: std::process::id() })
    }

    fn push(&self, event: LogEvent) {
        let mut pending = self.pending.lock().unwrap_or_else(PoisonError::into_inner);
        if pending.events.len() < QUEUE_MAX {
            pending.events.push_back(event);
        } else {
            pending.dropped += 1;
        }
        drop(pending);
        self.wake.wake();
    }
}

/// An event's message and fields, formatted as text.
#[derive(Default)]
struct EventText {
    message: String,
    fields: Vec<(&'static str, String)>,
}

impl EventText {
    fn put(&mut self, field: &Field, text: String) {
        if field.name() == "message" {
            self.message = text;
        } else {
            self.fields.push((field.name(), text));
        }
    }
}

impl Visit for EventText {
    fn record_str(&mut self, field: &Field, value: &str) {
        let mut text = String::new();
        // An error only means that the text was truncated.
        let _ = TruncatingWriter(&mut text).write_str(value);
        self.put(field, text);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = String::new();
        let _ = write!(TruncatingWriter(&mut text), "{value:?}");
        self.put(field, text);
    }
}

/// A writer that truncates its text at [`TEXT_MAX`].
struct TruncatingWriter<'a>(&'a mut String);

impl fmt::Write for TruncatingWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let capacity = TEXT_MAX.saturating_sub(self.0.len()).min(text.len());
        let end = (0..=capacity).rev().find(|index| text.is_char_boundary(*index)).unwrap_or(0);
        self.0.push_str(&text[..end]);
        if end < text.len() { Err(fmt::Error) } else { Ok(()) }
    }
}

fn python_level(level: Level) -> u8 {
    match level {
        Level::ERROR => 40,
        Level::WARN => 30,
        Level::INFO => 20,
        Level::DEBUG => 10,
        Level::TRACE => 5,
    }
}

/// Start collecting the core's events, or change the filter. Return the descriptor to poll.
///
/// `filter` lists `level` and `target=level`, separated by commas.
#[pyfunction]
pub(crate) fn start_logs(filter: &str) -> PyResult<i32> {
    let targets: Targets =
        filter.parse().map_err(|error| PyValueError::new_err(format!("{filter:?}: {error}")))?;
    let queue = if let Some(queue) = queue_of_this_process() {
        queue
    } else {
        let queue = Arc::new(LogQueue::new()?);
        QUEUE.store(Some(Arc::clone(&queue)));
        queue
    };
    let mut installed = FILTER.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(filter) = installed.as_ref() {
        let changed = filter.reload(targets);
        changed.map_err(|error| CoreError::new_err(error.to_string()))?;
    } else {
        let (filter, handle) = reload::Layer::new(targets);
        let subscriber = Registry::default().with(QueueLayer.with_filter(filter));
        tracing::subscriber::set_global_default(subscriber)
            .map_err(|error| CoreError::new_err(error.to_string()))?;
        *installed = Some(handle);
    }
    Ok(queue.wake.fd())
}

/// Return up to `max` events in their order, and how many were dropped since the last call.
#[pyfunction]
pub(crate) fn drain_logs(max: usize) -> (Vec<LogEvent>, u64) {
    let Some(queue) = queue_of_this_process() else { return (Vec::new(), 0) };
    queue.wake.clear();
    let mut pending = queue.pending.lock().unwrap_or_else(PoisonError::into_inner);
    let count = pending.events.len().min(max);
    let events = pending.events.drain(..count).collect();
    let dropped = std::mem::take(&mut pending.dropped);
    let has_more = !pending.events.is_empty();
    drop(pending);
    if has_more {
        queue.wake.wake();
    }
    (events, dropped)
}

/// Emit a `tracing` event, so that tests can check that it reaches Python's `logging`.
#[pyfunction]
pub(crate) fn log_test_event(message: &str, value: u64) {
    tracing::info!(target: "zlayer_net::test", value, "{message}");
}
