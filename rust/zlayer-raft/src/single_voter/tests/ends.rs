//! Tests of how a log ends: by a final error that names its cause, or by a shutdown.

use zlayer_core::command::Outcome;
use zlayer_wal::sim::Fault;

use super::{Rig, create_token, enrol, propose, redeem, stopped, uses};
use crate::{ControlLog, OpenError, WalError};

#[tokio::test]
async fn a_failed_sync_stops_the_log_permanently_with_a_reason() {
    let rig = Rig::new();
    let log = rig.open().unwrap();
    propose(&log, create_token(1, 1)).await;
    // The next batch takes two operations: a write and a sync.
    rig.fs.set_fault(rig.fs.operations() + 1, Fault::Io);
    let error = stopped(log.propose(redeem(1, 1)).await);
    assert!(error.starts_with("sync /log/0000000001-"), "{error}");
    assert_eq!(stopped(log.propose(redeem(1, 1)).await), error);
    assert!(log.confirm_leader().await.is_err());
    assert_eq!(log.health().stopped.as_ref(), Some(&error));
    // Readers still see what was applied.
    assert_eq!(uses(&log, 1), 0);
    drop(log);
    // This process can't trust what it would read back.
    assert!(matches!(rig.open(), Err(OpenError::Log(WalError::Locked { .. }))));
    let log = rig.with_disk(rig.fs.after_kill()).open().unwrap();
    enrol(&log, 1, 1).await;
}

#[tokio::test]
async fn a_log_that_stopped_on_a_full_disk_opens_again_once_it_is_closed() {
    let rig = Rig::new();
    let log = rig.open().unwrap();
    propose(&log, create_token(1, 1)).await;
    rig.fs.set_fault(rig.fs.operations(), Fault::Full);
    stopped(log.propose(redeem(1, 1)).await);
    assert!(matches!(rig.open(), Err(OpenError::Log(WalError::Locked { .. }))));
    drop(log);
    enrol(&rig.open().unwrap(), 1, 1).await;
}

#[tokio::test]
async fn every_pending_proposal_gets_a_result_when_the_log_fails() {
    let rig = Rig::new();
    let log = rig.open().unwrap();
    propose(&log, create_token(1, 100)).await;
    rig.fs.set_fault(rig.fs.operations() + 4, Fault::Full);
    let proposals: Vec<_> = (0..50).map(|key| log.propose(redeem(1, key))).collect();
    let mut answered = 0;
    let mut failed = 0;
    for proposal in proposals {
        match proposal.await {
            Ok(Outcome::Redeemed { .. }) => {
                assert_eq!(failed, 0, "an answer behind an error");
                answered += 1;
            }
            other => {
                stopped(other);
                failed += 1;
            }
        }
    }
    // However the fifty fell into batches, at most two batches were synced before the fault.
    assert_eq!(answered + failed, 50);
    assert_eq!(uses(&log, 1), answered);
}

#[tokio::test]
async fn shutdown_finishes_what_was_proposed() {
    let rig = Rig::new();
    let log = rig.open().unwrap();
    propose(&log, create_token(1, 100)).await;
    let proposals: Vec<_> = (0..50).map(|key| log.propose(redeem(1, key))).collect();
    log.shutdown();
    log.shutdown();
    for proposal in proposals {
        assert!(matches!(proposal.await, Ok(Outcome::Redeemed { first: true, .. })));
    }
    let error = stopped(log.propose(redeem(1, 51)).await);
    assert!(error.contains("shut down"), "{error}");
    // The directory is unlocked at once, while the old log is not dropped yet.
    let again = rig.open().unwrap();
    assert_eq!(uses(&again, 1), 50);
}

#[test]
fn a_second_open_is_refused_with_a_reason() {
    let rig = Rig::new();
    let _log = rig.open().unwrap();
    let Err(error) = rig.open() else { panic!("opened twice") };
    let text = error.to_string();
    assert!(text.contains("/log is in use by process"), "{text}");
}

#[tokio::test]
async fn a_panic_while_applying_stops_the_log_with_a_reason() {
    let rig = Rig::new();
    let log = rig.open().unwrap();
    propose(&log, create_token(1, 1)).await;
    // An entry out of order is a bug of the log, on which applying panics.
    let newest = log.health().last_index;
    log.state().apply_for_test(newest + 100);
    let error = stopped(log.propose(redeem(1, 1)).await);
    assert!(!error.is_empty());
    let stopped = log.health().stopped.unwrap();
    assert!(stopped.contains("panicked"), "{stopped}");
    assert!(log.confirm_leader().await.is_err());
}
