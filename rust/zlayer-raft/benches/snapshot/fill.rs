//! Fills the state with values, and with nodes that have many labels.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;
use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::{CertificateRecord, Labels, Profile, TokenRole, Value};
use zlayer_core::state::{LABELS_MAX, NODES_MAX};
use zlayer_core::time::UnixMs;
use zlayer_raft::{ControlLog, ProposeError, Replicated};

/// Budget for values in bytes: seven eighths of the limit. The rest is left for the large commits
/// in `load.rs`.
const VALUES_BYTES: u64 = 56 << 20;

/// Bytes of one value.
const VALUE_BYTES: u64 = 4 << 10;

/// Approximate size of a node in a snapshot, without its labels, in bytes.
const NODE_BYTES: u64 = 600;

/// Time between two attempts of one command.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Commands in flight.
const IN_FLIGHT: usize = 256;

pub(crate) struct Filled {
    pub(crate) nodes: usize,
    pub(crate) values: usize,
}

fn labels(count: usize, text: usize) -> Labels {
    let prefix = format!("{}.example", "d".repeat(text.saturating_sub(63 + 63).max(1)));
    let label = |number| (format!("{prefix}/{number:0>63}"), "v".repeat(63));
    (0..count).map(label).collect()
}

fn propose_all(runtime: &Runtime, log: &Arc<Replicated>, commands: impl Iterator<Item = Command>) {
    runtime.block_on(async {
        let mut waiting = JoinSet::new();
        let check = |outcome: Result<Result<Outcome, _>, _>| {
            if let Outcome::Refused { refusal } = outcome.unwrap().unwrap() {
                panic!("{refusal}");
            }
        };
        for command in commands {
            if waiting.len() == IN_FLIGHT {
                check(waiting.join_next().await.unwrap());
            }
            let log = Arc::clone(log);
            waiting.spawn(async move {
                loop {
                    match log.propose(command.clone()).await {
                        // The log is growing faster than snapshots can be saved.
                        Err(ProposeError::LogFull { .. }) => sleep(RETRY_INTERVAL).await,
                        answer => return answer,
                    }
                }
            });
        }
        while let Some(outcome) = waiting.join_next().await {
            check(outcome);
        }
    });
}

/// Fills the state until its snapshot has a size of about `bytes`.
pub(crate) fn fill(runtime: &Runtime, log: &Arc<Replicated>, bytes: u64) -> Filled {
    let values = bytes.min(VALUES_BYTES) / 8 * 7 / VALUE_BYTES;
    let rest = bytes - values * VALUE_BYTES;
    // Use the maximum number of nodes, unless that leaves too few bytes for their labels.
    let nodes = (rest / (2 * NODE_BYTES)).min(NODES_MAX as u64);
    let labels_bytes = rest / nodes - NODE_BYTES;
    let count = LABELS_MAX.min((labels_bytes / 140) as usize).max(1);
    let labels = labels(count, labels_bytes as usize / count);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let token = Command::CreateToken {
        jti: "0".repeat(32),
        name: String::new(),
        expires_ms: UnixMs((now + Duration::from_secs(3_600)).as_millis() as u64),
        role: TokenRole::Worker,
        uses_max: NODES_MAX as u32,
        labels: Labels::new(),
        labels_allowed: labels.keys().cloned().collect(),
        grants: Vec::new(),
    };
    propose_all(runtime, log, std::iter::once(token));
    let value = |number| Command::Put {
        key: format!("fill/{number:08}"),
        value: Value(vec![b'x'; VALUE_BYTES as usize]),
        if_revision: None,
    };
    propose_all(runtime, log, (0..values).map(value));
    let node = |number| Command::Redeem {
        jti: "0".repeat(32),
        name: String::new(),
        labels: labels.clone(),
        profile: Profile { os: "linux".into(), arch: "x86_64".into(), ..Profile::default() },
        certificate: CertificateRecord {
            serial: format!("{number:040x}"),
            key_hash: format!("{number:064x}"),
            not_after_ms: UnixMs((now + Duration::from_secs(86_400)).as_millis() as u64),
        },
    };
    propose_all(runtime, log, (0..nodes).map(node));
    Filled { nodes: nodes as usize, values: values as usize }
}
