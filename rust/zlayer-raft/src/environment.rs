//! The environment of a log: file system, clock, sizes, feature levels.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use zlayer_core::feature_level::LevelRange;
use zlayer_core::time::UnixMs;
use zlayer_wal::{Fs, RealFs, WalLimits};

/// The file system, clock, sizes and feature levels that a log uses: the real ones, or a test's.
#[derive(Clone)]
pub struct Environment {
    /// The file system.
    pub fs: Arc<dyn Fs>,
    /// The wall clock that timestamps entries. It may go back, but the applied timestamps do not.
    pub clock: Arc<dyn Fn() -> UnixMs + Send + Sync>,
    /// Sizes of the log.
    pub limits: WalLimits,
    /// Feature levels that this server supports: those of this version, or fewer in a test.
    pub levels: LevelRange,
    /// Runtime that the log's tasks run on; `None` to start a dedicated runtime.
    pub runtime: Option<tokio::runtime::Handle>,
}

impl Default for Environment {
    fn default() -> Self {
        Self {
            fs: Arc::new(RealFs::default()),
            clock: Arc::new(wall_clock),
            limits: WalLimits::default(),
            levels: LevelRange::OWN,
            runtime: None,
        }
    }
}

fn wall_clock() -> UnixMs {
    // A clock before 1970 gives 0. The state keeps the newest timestamp that it has seen.
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
