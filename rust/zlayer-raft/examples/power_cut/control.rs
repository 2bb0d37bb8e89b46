//! The control log under power cuts: several commands in flight, over a fixed set of keys.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use zlayer_core::command::Outcome;
use zlayer_raft::memory_network::MemoryNetwork;
use zlayer_raft::{
    ChangeFuture, ControlLog, LogOptions, Replicated, ReplicatedLimits, ReplicatedOptions,
    SingleVoter, Timers,
};

use super::{Settings, command, parse_and_verify, print_line};

const CLUSTER: &str = "zl-power";

/// Bytes of log after which a snapshot is made. Small, so that there are many.
const SNAPSHOT_BYTES: u64 = 128 << 10;

/// Number of keys, which are written in turn.
const KEYS: u64 = 64;

/// An open log, and the future to await before it can lead.
type Opened = io::Result<(Arc<dyn ControlLog>, Option<ChangeFuture>)>;

pub(crate) fn single_voter(settings: &Settings) -> Opened {
    let options = LogOptions {
        dir: settings.dir.clone(),
        cluster_id: CLUSTER.into(),
        node_id: 1,
        snapshot_bytes: SNAPSHOT_BYTES,
    };
    let log = SingleVoter::open_on(options, settings.environment()).map_err(io::Error::other)?;
    Ok((Arc::new(log), None))
}

/// Opens a cluster with one server.
pub(crate) fn replicated(settings: &Settings) -> Opened {
    let options = ReplicatedOptions {
        dir: settings.dir.clone(),
        cluster_id: CLUSTER.into(),
        node_id: 1,
        raft_addr: "server-1".into(),
        api_addr: String::new(),
        snapshot_bytes: SNAPSHOT_BYTES,
        timers: Timers::default(),
        limits: ReplicatedLimits::default(),
    };
    let network = Arc::<MemoryNetwork>::default();
    let server = Replicated::open_on(options, network.transport(1), settings.environment());
    let server = server.map_err(io::Error::other)?;
    let all = BTreeMap::from([(1, ("server-1".into(), String::new()))]);
    let formed = server.members().voters.is_empty().then(|| server.form(all));
    Ok((Arc::new(server), formed))
}

pub(crate) async fn run(settings: &Settings, open: fn(&Settings) -> Opened) -> io::Result<()> {
    let (log, formed) = open(settings)?;
    if let Some(formed) = formed {
        formed.await.map_err(io::Error::other)?;
    }
    let term = wait_for_leadership(&*log).await?;
    // Wait until every committed entry has been applied.
    log.read_barrier().await.map_err(io::Error::other)?;
    print_line(&format!("found {term}"));
    log.state().with_state(|state| {
        state.check_invariants();
        for record in state.values("", "") {
            let (number, life) = parse_and_verify(
                record.key(),
                &zlayer_core::record::Value(record.value().to_vec()),
            );
            assert_eq!(record.key(), key(number), "it is under another key");
            print_line(&format!("found {number} {life}"));
        }
    });
    if !settings.finish_recovery() {
        log.shutdown();
        return Ok(());
    }
    let mut in_flight = VecDeque::new();
    for number in settings.from.. {
        // A log that has stopped gets no more commands.
        if let Some(why) = log.health().stopped {
            return Err(io::Error::other(why));
        }
        print_line(&format!("+ {number}"));
        in_flight.push_back((number, log.propose(command(&key(number), number, settings.life))));
        if in_flight.len() < settings.in_flight {
            continue;
        }
        let Some((number, proposal)) = in_flight.pop_front() else { continue };
        match proposal.await.map_err(io::Error::other)? {
            Outcome::Written { .. } => print_line(&format!("= {number}")),
            other => panic!("{other:?}"),
        }
    }
    Ok(())
}

/// Waits until the server leads. Returns the term.
async fn wait_for_leadership(log: &dyn ControlLog) -> io::Result<u64> {
    let mut leadership = log.leadership();
    loop {
        let own = leadership.borrow_and_update().own;
        if let Some(own) = own {
            return Ok(own.term);
        }
        if let Some(why) = log.health().stopped {
            return Err(io::Error::other(why));
        }
        leadership.changed().await.map_err(io::Error::other)?;
    }
}

fn key(number: u64) -> String {
    format!("key-{}", number % KEYS)
}
