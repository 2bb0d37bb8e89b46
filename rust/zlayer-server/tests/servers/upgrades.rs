//! A rolling upgrade of servers and workers under a running deployment.

use std::collections::BTreeSet;

use zlayer_core::feature_level::MAX;
use zlayer_core::service::{Disconnect, ServiceVerb, Spec};

use crate::fleet::{Fleet, until};
use crate::levels::{levels, replace};
use crate::runner::Runner;
use crate::services::{apply, ask, running, settle, spec, with_workers};

/// The previous version's highest feature level.
const OLD: u32 = MAX - 1;

/// Let the workers work until the condition holds; every replica must run all the time.
fn work(runners: &mut [Runner], wanted: &BTreeSet<u64>, what: &str, is_so: impl Fn() -> bool) {
    until(what, || {
        runners.iter_mut().for_each(Runner::step);
        assert_eq!(&running(runners), wanted, "{what}");
        is_so()
    });
}

/// Replace a worker's process: the next one finds the replicas as they are.
fn restart(fleet: &Fleet, runners: &mut Vec<Runner>, at: usize) {
    let Runner { node, leaf, session, replicas, .. } = runners.remove(at);
    drop(session);
    let mut next = Runner::with(fleet, node, leaf, at);
    next.replicas = replicas;
    runners.insert(at, next);
}

#[test]
fn an_upgrade_of_all_servers_and_workers_restarts_no_replica() {
    let mut fleet = Fleet::beating(3, 500);
    for at in 0..3 {
        fleet.kill(at);
        fleet.options[at].feature_level_max = OLD;
        fleet.start(at);
    }
    let (mut fleet, mut runners) = with_workers(fleet.form(), 3);
    // Use a long `lost_after`, so that a slow test machine causes no moves.
    let disconnect = Disconnect { lost_after_ms: 3_600_000, ..Disconnect::default() };
    fleet.admin_document(0, apply(6, Spec { disconnect, ..spec("a") })).unwrap();
    settle(&mut fleet, &mut runners, 6, "done");
    let before = running(&runners);
    for at in 0..3 {
        replace(&mut fleet, at, MAX);
        restart(&fleet, &mut runners, at);
        let node = runners[at].node;
        work(&mut runners, &before, "the worker is back", || {
            fleet.state(fleet.leader(), node) == "Ready"
        });
        // The leader may have changed, and then decides from the reports that it has received.
        settle(&mut fleet, &mut runners, 6, "done");
        assert_eq!(running(&runners), before, "after the upgrade of server and worker {}", at + 1);
    }
    work(&mut runners, &before, "the level is the new one's", || {
        (0..3).all(|at| levels(&fleet, at)["level"] == MAX)
    });
    fleet.admin_document(0, ask(ServiceVerb::ScaleBy { by: 1 })).unwrap();
    settle(&mut fleet, &mut runners, 7, "done");
    assert!(before.is_subset(&running(&runners)));
}
