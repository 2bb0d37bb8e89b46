//! The crash matrix. Every kind of fault is injected into every disk operation of a workload, and the log is reopened.
//! The invariant is: acknowledged ⊆ recovered ⊆ submitted, complete and in order.

use super::life::{Known, Life};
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
fn live(fs: &SimFs, bug: Option<WalBug>, known: &mut Known) -> bool {
    Life::open(fs, bug).and_then(|mut life| life.work(known)).is_ok()
}

/// Opens the log on a healthy disk. Checks that it has all acknowledged records, and only submitted ones.
fn reopen(fs: &SimFs, bug: Option<WalBug>, known: &mut Known) -> Result<Life, String> {
    let opened = std::panic::catch_unwind(|| Life::open(fs, bug));
    let life = match opened {
        Ok(Ok(life)) => life,
        Ok(Err(error)) => return Err(format!("refused to open: {error}")),
        Err(_) => return Err("a record was not what was submitted".into()),
    };
    if life.last < known.promised {
        return Err(format!("{} promised, {} there", known.promised, life.last));
    }
    if life.last > known.submitted {
        return Err(format!("{} submitted, {} there", known.submitted, life.last));
    }
    // Recovered records are served from now on, so they count as acknowledged.
    known.promised = life.last;
    Ok(life)
}

/// Reopens the log, appends more, and cuts the power. Every record that was served must survive.
fn live_on(fs: &SimFs, bug: Option<WalBug>, mut known: Known) -> Checked {
    // Cut the power before any append, so that only recovery can have synced the records.
    drop(reopen(fs, bug, &mut known)?);
    let fs = fs.after_power_cut(Survive::Nothing);
    let mut life = reopen(&fs, bug, &mut known)?;
    for count in [2, 5, 1] {
        life.commit(count, &mut known).map_err(|error| error.to_string())?;
    }
    drop(life);
    reopen(&fs.after_power_cut(Survive::Nothing), bug, &mut known).map(|_| ())
}

/// Cuts the power at every operation, with every selection of surviving data, and again during recovery.
fn power_cuts(bug: Option<WalBug>) -> Checked {
    for operation in 0.. {
        let (fs, mut known) = (SimFs::default(), Known::default());
        fs.set_fault(operation, Fault::PowerCut);
        if live(&fs, bug, &mut known) {
            return Ok(());
        }
        for survive in SURVIVALS {
            let at = |why| format!("power cut at {operation}, {survive:?}: {why}");
            let fs = fs.after_power_cut(survive);
            live_on(&fs.copy(), bug, known).map_err(at)?;
            while_opening(&fs, bug, known).map_err(at)?;
        }
        live_on(&fs.after_kill(), bug, known)
            .map_err(|why| format!("kill at {operation}: {why}"))?;
    }
    Ok(())
}

/// Cuts the power at every operation of the recovery.
fn while_opening(fs: &SimFs, bug: Option<WalBug>, known: Known) -> Checked {
    for operation in 0.. {
        let fs = fs.copy();
        fs.set_fault(operation, Fault::PowerCut);
        if Life::open(&fs, bug).is_ok() {
            return Ok(());
        }
        let fs = fs.after_power_cut(Survive::Coin(operation as u64));
        reopen(&fs, bug, &mut known.clone())
            .map_err(|why| format!("again at {operation} of opening: {why}"))?;
    }
    Ok(())
}

/// Injects every fault into every operation, followed by a kill or a power cut.
fn faults(bug: Option<WalBug>) -> Checked {
    for fault in [Fault::Io, Fault::Full, Fault::Short, Fault::Torn] {
        for operation in 0.. {
            let (fs, mut known) = (SimFs::default(), Known::default());
            fs.set_fault(operation, fault);
            let finished = live(&fs, bug, &mut known);
            let at = |why| format!("{fault:?} at {operation}: {why}");
            live_on(&fs.after_kill(), bug, known).map_err(at)?;
            for survive in SURVIVALS {
                live_on(&fs.after_power_cut(survive), bug, known).map_err(at)?;
            }
            if finished && fs.operations() <= operation {
                break;
            }
        }
    }
    Ok(())
}

#[test]
fn acknowledged_is_recovered_and_recovered_was_submitted() {
    power_cuts(None).unwrap();
}

#[test]
fn a_failed_operation_is_final_and_loses_nothing() {
    faults(None).unwrap();
}

#[test]
fn a_short_write_is_written_on() {
    let clean = SimFs::default();
    assert!(live(&clean, None, &mut Known::default()));
    for operation in 0..clean.operations() {
        let fs = SimFs::default();
        fs.set_fault(operation, Fault::Short);
        assert!(
            live(&fs, None, &mut Known::default()),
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
        let found = power_cuts(Some(bug)).and_then(|()| faults(Some(bug)));
        assert!(found.is_err(), "nothing noticed {bug:?}");
    }
}
