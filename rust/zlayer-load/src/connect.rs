//! Opening of many connections, a limited number at once, with retries.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream;

use crate::error::LoadError;

/// Wait before a connection is tried again. Chosen: a server that sheds load needs a moment.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Number of connections, parallelism and time limit.
#[derive(Debug, Clone, Copy)]
pub struct OpenPlan {
    /// Number of connections.
    pub count: usize,
    /// Connections that are opened at once.
    pub in_flight: usize,
    /// Time for all of them.
    pub time: Duration,
}

/// Opens `count` connections with `open(index)`; each may be tried again until the time is up.
///
/// # Errors
/// [`LoadError::Connect`]: the time is up and some are not open.
pub async fn open_all<T, F, A>(plan: OpenPlan, open: F) -> Result<Vec<T>, LoadError>
where
    T: Send + 'static,
    F: Fn(usize) -> A + Send + Sync + 'static,
    A: Future<Output = Result<T, String>> + Send,
{
    let until = Instant::now() + plan.time;
    let open = Arc::new(open);
    let last_error = Arc::new(Mutex::new(None));
    let mut opened = Vec::with_capacity(plan.count);
    let mut opening = stream::iter(0..plan.count)
        .map(|index| {
            let (open, last_error) = (Arc::clone(&open), Arc::clone(&last_error));
            // A task each, so that the handshakes use every thread.
            tokio::spawn(async move { persist(index, until, open.as_ref(), &last_error).await })
        })
        .buffer_unordered(plan.in_flight);
    while let Some(result) = opening.next().await {
        match result {
            Ok(Some(connection)) => opened.push(connection),
            Ok(None) | Err(_) => break,
        }
    }
    if opened.len() == plan.count {
        return Ok(opened);
    }
    let why = last_error.lock().unwrap_or_else(PoisonError::into_inner).take();
    let why = why.unwrap_or_else(|| "no answer in time".into());
    Err(LoadError::Connect { connected: opened.len(), wanted: plan.count, why })
}

async fn persist<T, F, A>(
    index: usize,
    until: Instant,
    open: &F,
    last_error: &Mutex<Option<String>>,
) -> Option<T>
where
    F: Fn(usize) -> A,
    A: Future<Output = Result<T, String>>,
{
    let note = |why: String| *last_error.lock().unwrap_or_else(PoisonError::into_inner) = Some(why);
    loop {
        match tokio::time::timeout_at(until.into(), open(index)).await {
            Ok(Ok(connection)) => return Some(connection),
            Ok(Err(why)) => note(why),
            // A try that the deadline cuts short says less than the errors before it.
            Err(_) => return None,
        }
        if Instant::now() + RETRY_AFTER >= until {
            return None;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::future::pending;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    fn plan(count: usize) -> OpenPlan {
        OpenPlan { count, in_flight: 3, time: Duration::from_secs(20) }
    }

    #[tokio::test]
    async fn failures_are_tried_again() {
        let tries = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&tries);
        let opened = open_all(plan(10), move |index| {
            let nth = counted.fetch_add(1, Ordering::SeqCst);
            async move { if nth.is_multiple_of(2) { Err("busy".into()) } else { Ok(index) } }
        })
        .await;
        let mut opened = opened.unwrap();
        opened.sort_unstable();
        assert_eq!(opened, (0..10).collect::<Vec<_>>());
        assert!(tries.load(Ordering::SeqCst) >= 20);
    }

    #[tokio::test]
    async fn the_last_error_is_told_when_time_is_up() {
        let short = OpenPlan { time: Duration::from_millis(1), ..plan(2) };
        let opened = open_all(short, |_| async { Err::<(), _>("it is down".into()) }).await;
        let error = opened.unwrap_err().to_string();
        assert_eq!(error, "0 of 2 connections opened; the last error: it is down");
    }

    #[tokio::test]
    async fn a_try_that_is_cut_short_does_not_hide_the_error_before_it() {
        let short = OpenPlan { time: Duration::from_millis(300), ..plan(1) };
        for (failures, why) in [(0, "no answer in time"), (1, "it is down")] {
            let tries = AtomicUsize::new(0);
            let opened = open_all(short, move |_| {
                let fails = tries.fetch_add(1, Ordering::SeqCst) < failures;
                async move { if fails { Err::<(), _>("it is down".into()) } else { pending().await } }
            });
            let error = opened.await.unwrap_err().to_string();
            assert!(error.ends_with(why), "{error}");
        }
    }
}
