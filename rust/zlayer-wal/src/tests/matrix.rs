//! The crash matrix. Every kind of fault is injected into every disk operation of a workload, and the log is reopened.
//! The invariant is: acknowledged ⊆ recovered ⊆ submitted, complete and in order.

use super::workload::{OpenLog, Progress};
use crate::fs::sim::{Fault, SimFs, Survive};
use crate::planted::WalBug;

/// Ways for unsynced data to survive a power cut.
const SURVIVALS: [Survive; 7] = [
    Survive::Nothing,
    Survive::Everything,
    Survive::FirstHalfOfLast,
    Survive::LatterHalfOfLast,
    Survive::Coin(1),
    Survive::Coin(2),
    Survive::Coin(3),
];

/// The result of a check. Tests with a planted bug expect an error.
type Checked = Result<(), String>;

/// Runs the workload until its first error. Returns whether it completed.
fn run_until_error(fs: &SimFs, bug: Option<WalBug>, progress: &mut Progress) -> bool {
    OpenLog::open(fs, bug).and_then(|mut log| log.run_workload(progress)).is_ok()
}

/// Opens the log on a healthy disk. Checks that it has all acknowledged records, and only submitted ones.
fn reopen(fs: &SimFs, bug: Option<WalBug>, progress: &mut Progress) -> Result<OpenLog, String> {
    let opened = std::panic::catch_unwind(|| OpenLog::open(fs, bug));
    let log = match opened {
        Ok(Ok(log)) => log,
        Ok(Err(error)) => return Err(format!("refused to open: {error}")),
        Err(_) => return Err("a record was not what was submitted".into()),
    };
    if log.last < progress.acknowledged {
        return Err(format!("{} promised, {} there", progress.acknowledged, log.last));
    }
    if log.last > progress.submitted {
        return Err(format!("{} submitted, {} there", progress.submitted, log.last));
    }
    // Recovered records are served from now on, so they count as acknowledged.
    progress.acknowledged = log.last;
    Ok(log)
}

/// Reopens the log, appends more, and cuts the power. Every record that was served must survive.
fn reopen_and_continue(fs: &SimFs, bug: Option<WalBug>, mut progress: Progress) -> Checked {
    // Cut the power before any append, so that only recovery can have synced the records.
    drop(reopen(fs, bug, &mut progress)?);
    let fs = fs.after_power_cut(Survive::Nothing);
    let mut log = reopen(&fs, bug, &mut progress)?;
    for count in [2, 5, 1] {
        log.commit(count, &mut progress).map_err(|error| error.to_string())?;
    }
    drop(log);
    reopen(&fs.after_power_cut(Survive::Nothing), bug, &mut progress).map(|_| ())
}

/// Cuts the power at every operation, with every selection of surviving data, and again during recovery.
fn power_cuts(bug: Option<WalBug>) -> Checked {
    for operation in 0.. {
        let fs = SimFs::default();
        let mut progress = Progress::default();
        fs.set_fault(operation, Fault::PowerCut);
        if run_until_error(&fs, bug, &mut progress) {
            return Ok(());
        }
        for survive in SURVIVALS {
            let with_context = |reason| format!("power cut at {operation}, {survive:?}: {reason}");
            let fs = fs.after_power_cut(survive);
            reopen_and_continue(&fs.copy(), bug, progress).map_err(with_context)?;
            power_cuts_during_recovery(&fs, bug, progress).map_err(with_context)?;
        }
        reopen_and_continue(&fs.after_kill(), bug, progress)
            .map_err(|reason| format!("kill at {operation}: {reason}"))?;
    }
    Ok(())
}

/// Cuts the power at every operation of the recovery.
fn power_cuts_during_recovery(fs: &SimFs, bug: Option<WalBug>, progress: Progress) -> Checked {
    for operation in 0.. {
        let fs = fs.copy();
        fs.set_fault(operation, Fault::PowerCut);
        if OpenLog::open(&fs, bug).is_ok() {
            return Ok(());
        }
        let fs = fs.after_power_cut(Survive::Coin(operation as u64));
        reopen(&fs, bug, &mut progress.clone())
            .map_err(|reason| format!("again at {operation} of opening: {reason}"))?;
    }
    Ok(())
}

/// Injects every fault into every operation, followed by a kill or a power cut.
fn faults(bug: Option<WalBug>) -> Checked {
    for fault in [Fault::Io, Fault::Full, Fault::Short, Fault::Torn] {
        for operation in 0.. {
            let fs = SimFs::default();
            let mut progress = Progress::default();
            fs.set_fault(operation, fault);
            let finished = run_until_error(&fs, bug, &mut progress);
            let with_context = |reason| format!("{fault:?} at {operation}: {reason}");
            reopen_and_continue(&fs.after_kill(), bug, progress).map_err(with_context)?;
            for survive in SURVIVALS {
                reopen_and_continue(&fs.after_power_cut(survive), bug, progress)
                    .map_err(with_context)?;
            }
            if finished && fs.operations() <= operation {
                break;
            }
        }
    }
    Ok(())
}

#[test]
fn a_power_cut_keeps_all_acknowledged_records_and_invents_none() {
    power_cuts(None).unwrap();
}

#[test]
fn a_failed_operation_is_final_and_loses_nothing() {
    faults(None).unwrap();
}

#[test]
fn a_short_write_is_continued() {
    let clean = SimFs::default();
    assert!(run_until_error(&clean, None, &mut Progress::default()));
    for operation in 0..clean.operations() {
        let fs = SimFs::default();
        fs.set_fault(operation, Fault::Short);
        assert!(
            run_until_error(&fs, None, &mut Progress::default()),
            "a short write at {operation} was an error"
        );
    }
}

/// Each planted bug must be found by `power_cuts` or by `faults`.
#[test]
fn planted_bugs_are_found() {
    let bugs = [
        WalBug::AckBeforeSync,
        WalBug::SegmentNameNotSynced,
        WalBug::PurgeToUnsynced,
        WalBug::SyncTriedAgain,
        WalBug::RecoveredNotSynced,
        WalBug::TailNotCut,
    ];
    for bug in bugs {
        let result = power_cuts(Some(bug)).and_then(|()| faults(Some(bug)));
        assert!(result.is_err(), "nothing noticed {bug:?}");
    }
}
