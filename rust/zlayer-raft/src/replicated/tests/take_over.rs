//! Tests of taking over the directory of a single voter, which becomes the first server of a cluster.

use std::sync::Arc;

use tokio::time::{sleep, timeout};
use zlayer_core::time::UnixMs;
use zlayer_wal::sim::{Fault, SimFs, Survive};

use super::rig::{Cluster, PATIENCE, POLL_INTERVAL, TestServer, create_token, hash, redeem};
use crate::{ControlLog, Environment, LogOptions, SingleVoter};

fn single_voter(fs: &SimFs) -> SingleVoter {
    let options = LogOptions {
        dir: "/log".into(),
        cluster_id: "zl-test".into(),
        node_id: 1,
        snapshot_bytes: 4 << 10,
    };
    let environment = Environment {
        fs: Arc::new(fs.clone()),
        clock: Arc::new(|| UnixMs(1)),
        ..Environment::default()
    };
    SingleVoter::open_on(options, environment).unwrap()
}

/// Returns the disk of a server that ran as a single voter, and the hash of its state.
async fn ran_alone(keys: u64) -> (SimFs, u64) {
    let fs = SimFs::default();
    for opening in 0..2 {
        let log = single_voter(&fs);
        log.propose(create_token(opening + 1)).await.unwrap();
        for key in 0..keys {
            log.propose(redeem(opening + 1, opening * 1_000 + key)).await.unwrap();
        }
    }
    let log = single_voter(&fs);
    let hash = log.state().with_state(zlayer_core::state::State::hash);
    drop(log);
    (fs, hash)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_voter_grows_to_three_servers_and_keeps_its_state() {
    // After snapshots and purges, and without any.
    for keys in [100, 3] {
        let (fs, before) = ran_alone(keys).await;
        let mut cluster = Cluster::empty();
        cluster.servers.insert(1, TestServer { fs, server: None });
        let server = cluster.start(1);
        assert_eq!(hash(&server), before);
        assert_eq!(server.members().voters, [1].into());
        cluster.leader().await;
        assert_eq!(hash(&server), before);
        // Restart once, before anything else is written.
        cluster.kill(1);
        cluster.restart(1);
        cluster.leader().await;
        for id in [2, 3] {
            cluster.add(id).await.unwrap();
        }
        cluster.promote(&[2, 3]).await.unwrap();
        assert_eq!(cluster.converge().await, before);
        // Node ids continue from where they were.
        let id = cluster.enrol(1, 77_777).await;
        assert_eq!(id, zlayer_core::record::FIRST_WORKER_ID + 2 * keys);
        cluster.kill(1);
        cluster.enrol(1, 77_778).await;
        // A single voter refuses the directory now.
        let disk = cluster.servers[&1].fs.copy();
        let options = LogOptions {
            dir: "/log".into(),
            cluster_id: "zl-test".into(),
            node_id: 1,
            snapshot_bytes: 4 << 10,
        };
        let environment = Environment { fs: Arc::new(disk), ..Environment::default() };
        let Err(error) = SingleVoter::open_on(options, environment) else { panic!("it went back") };
        assert!(error.to_string().contains("format"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn taking_over_survives_a_power_cut_at_every_operation() {
    let (alone, before) = ran_alone(20).await;
    for operation in 0.. {
        let disk = alone.copy();
        let mut cluster = Cluster::empty();
        disk.set_fault(disk.operations() + operation, Fault::PowerCut);
        cluster.servers.insert(1, TestServer { fs: disk.clone(), server: None });
        let mut is_done = false;
        if let Ok(server) = cluster.try_start(1) {
            let settled = async {
                while server.health().stopped.is_none() && server.confirm_leader().await.is_err() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            timeout(PATIENCE, settled).await.unwrap();
            is_done = disk.operations() < alone.operations() + operation;
        }
        cluster.network.disconnect(1);
        if let Some(server) = cluster.servers.get_mut(&1).unwrap().server.take() {
            server.abort_for_test();
        }
        for survive in [Survive::Nothing, Survive::Everything, Survive::Coin(operation as u64)] {
            let mut cluster = Cluster::empty();
            let fs = disk.after_power_cut(survive);
            cluster.servers.insert(1, TestServer { fs, server: None });
            let server =
                cluster.try_start(1).unwrap_or_else(|error| panic!("{operation}: {error}"));
            cluster.leader().await;
            server.confirm_leader().await.unwrap();
            assert_eq!(hash(&server), before, "{operation} {survive:?}");
        }
        if is_done {
            return;
        }
    }
}
