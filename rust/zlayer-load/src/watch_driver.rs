//! Changes at a pace while many connections watch: the same for our servers and for etcd.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use crate::connect::{OpenPlan, open_all};
use crate::deliveries::Deliveries;
use crate::error::LoadError;
use crate::histogram::Histogram;
use crate::meter::settled_rss;
use crate::options::ChangeOptions;
use crate::process::{Machine, Process, cpu_seconds};
use crate::watch_report::{WatchReport, WatchedChanges};

/// Wait before a watch that ended is opened again. Chosen: as the native client has it.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Time between two looks whether all is delivered. Chosen.
const LOOK_STEP: Duration = Duration::from_millis(10);

/// A connection with a watch of values and one of nodes.
pub trait Watcher: Send + 'static {
    /// Open both watches where they ended; at first, from now on.
    fn open(&mut self) -> impl Future<Output = Result<(), String>> + Send;

    /// Take what they tell, until one of them ends.
    fn follow(&mut self) -> impl Future<Output = ()> + Send;
}

/// Deliveries of both kinds.
#[derive(Debug, Clone, Default)]
pub struct Watched {
    /// Deliveries of changes of values.
    pub values: Arc<Deliveries>,
    /// Deliveries of changes of nodes.
    pub nodes: Arc<Deliveries>,
}

/// Open the watches, make the changes, and wait until all are delivered. `watcher` makes one by its number. Returns what the
/// changes of nodes led to as well.
///
/// # Errors
/// [`LoadError`]: a watch can't be opened, a change failed, or a process can't be read.
pub async fn drive<W, P, C, T>(
    plan: OpenPlan,
    watcher: impl Fn(usize) -> W + Send + Sync + 'static,
    deliveries: &Watched,
    options: &ChangeOptions,
    put_value: impl Fn(usize) -> P,
    change_node: impl Fn(usize) -> C,
) -> Result<(WatchReport, Vec<T>), LoadError>
where
    W: Watcher,
    P: Future<Output = Result<(), String>> + Send + 'static,
    C: Future<Output = Result<T, String>> + Send + 'static,
    T: Send + 'static,
{
    let (count, servers) = (plan.count, Process::all(&options.server_pids)?);
    let own = Process::new(std::process::id())?;
    let rss_before = settled_rss(&servers).await?;
    let open = move |number| {
        let mut watcher = watcher(number);
        async move { watcher.open().await.map(|()| watcher) }
    };
    let watchers = open_all(plan, open).await?;
    let rss_growth = settled_rss(&servers).await? as f64 - rss_before as f64;

    let resumed = Arc::<AtomicU64>::default();
    // They end with it.
    let mut following = JoinSet::new();
    for watcher in watchers {
        following.spawn(follow(watcher, Arc::clone(&resumed)));
    }
    let (began, cpu_before) = (Instant::now(), cpu_seconds(&servers)?);
    let own_before = own.cpu_seconds()?;
    let ((put, _), (changed, results)) = tokio::try_join!(
        at_pace(options.values(), options.values_per_second, put_value),
        at_pace(options.nodes(), options.nodes_per_second, change_node),
    )?;
    let is_delivered =
        |of: &Deliveries, changes: &Histogram| of.count() >= changes.total() * count as u64;
    let all_delivered = async {
        while !(is_delivered(&deliveries.values, &put) && is_delivered(&deliveries.nodes, &changed))
        {
            sleep(LOOK_STEP).await;
        }
    };
    // What is missing then shows in the report.
    let _ = timeout(options.delivery_limit(), all_delivered).await;
    let report = WatchReport {
        watchers: count,
        seconds: began.elapsed().as_secs_f64(),
        server_cpu_seconds: cpu_seconds(&servers)? - cpu_before,
        load_cpu_seconds: own.cpu_seconds()? - own_before,
        put_p50_ms: put.quantile_ms(0.5),
        put_p99_ms: put.quantile_ms(0.99),
        values: WatchedChanges::new(put.total(), &deliveries.values, count),
        nodes: WatchedChanges::new(changed.total(), &deliveries.nodes, count),
        server_rss_bytes_per_watcher: rss_growth / count as f64,
        resumed: resumed.load(Ordering::Relaxed),
        machine: Machine::here(),
    };
    Ok((report, results))
}

async fn follow(mut watcher: impl Watcher, resumed: Arc<AtomicU64>) {
    loop {
        watcher.follow().await;
        resumed.fetch_add(1, Ordering::Relaxed);
        while watcher.open().await.is_err() {
            sleep(RETRY_AFTER).await;
        }
    }
}

/// Make changes at a pace, without waiting for the answer of one before the next. Returns how long each took, and what it led
/// to.
async fn at_pace<C, T>(
    count: usize,
    per_second: f64,
    change: impl Fn(usize) -> C,
) -> Result<(Histogram, Vec<T>), LoadError>
where
    C: Future<Output = Result<T, String>> + Send + 'static,
    T: Send + 'static,
{
    let (mut times, mut results) = (Histogram::default(), Vec::with_capacity(count));
    let mut changes = JoinSet::new();
    let mut pace = (count > 0).then(|| interval(Duration::from_secs_f64(1.0 / per_second)));
    for number in 0..count {
        if let Some(pace) = &mut pace {
            pace.tick().await;
        }
        let (began, change) = (Instant::now(), change(number));
        changes.spawn(async move { change.await.map(|result| (began.elapsed(), result)) });
    }
    while let Some(done) = changes.join_next().await {
        let done = done.map_err(|error| error.to_string()).and_then(|done| done);
        let (took, result) = done.map_err(LoadError::Change)?;
        times.record(took);
        results.push(result);
    }
    Ok((times, results))
}
