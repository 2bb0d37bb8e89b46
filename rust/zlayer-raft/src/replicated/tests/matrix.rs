//! The crash matrix of the log: a run is interrupted at every operation of its disk, in every known
//! way, and the log is opened again. Its contents must be those after some step between the last
//! acknowledged and the last begun one, so that no vote goes back, no entry is lost, and no
//! truncated entry comes back.

use std::panic::{AssertUnwindSafe, catch_unwind};

use zlayer_wal::sim::{Fault, SimFs, Survive};

use super::life::{Come, Life, Said, history};
use crate::replicated::planted::RaftBug;

/// Ways for unsynced data to survive a power cut.
const SURVIVALS: [Survive; 5] = [
    Survive::Nothing,
    Survive::Everything,
    Survive::FirstHalfOfLast,
    Survive::LatterHalfOfLast,
    Survive::Coin(7),
];

/// The result of a check. The error describes what went wrong, for tests that expect a failure.
type Checked = Result<(), String>;

fn live(fs: &SimFs, bug: Option<RaftBug>, come: &mut Come) -> bool {
    Life::open(fs, bug).is_ok_and(|mut life| life.live(0, come))
}

/// Opens the log on a sound disk and checks it. Returns it, and the number of steps that it contains.
fn reopen(
    fs: &SimFs,
    bug: Option<RaftBug>,
    said: &[Said],
    come: Come,
) -> Result<(Life, usize), String> {
    let opened = catch_unwind(AssertUnwindSafe(|| Life::open(fs, bug)));
    let life = match opened {
        Ok(Ok(life)) => life,
        Ok(Err(error)) => return Err(format!("refused to open: {error}")),
        Err(_) => return Err("it says what nobody said".into()),
    };
    let fits = (come.promised..=come.begun).find(|at| said[*at] == life.said);
    match fits {
        Some(found) => Ok((life, found)),
        None => match said.iter().rposition(|one| *one == life.said) {
            Some(at) => Err(format!("it is at step {at}: {come:?}")),
            None => Err(format!("it was never so: {:?}", life.said)),
        },
    }
}

/// Opens the log, and cuts the power so that all unsynced data is lost. Everything that was served
/// must still be there, and the script must then run to its end.
fn live_on(fs: &SimFs, bug: Option<RaftBug>, said: &[Said], come: Come) -> Checked {
    let (life, found) = reopen(fs, bug, said, come)?;
    drop(life);
    let fs = fs.after_power_cut(Survive::Nothing);
    let served = Come { promised: found, begun: found };
    let (mut life, found) = reopen(&fs, bug, said, served)?;
    let mut come = Come { promised: found, begun: found };
    let lived = catch_unwind(AssertUnwindSafe(|| life.live(found, &mut come)));
    drop(life);
    match lived {
        Ok(true) => {}
        Ok(false) => return Err("a sound disk refused".into()),
        Err(_) => return Err("it could not go on".into()),
    }
    reopen(&fs.after_power_cut(Survive::Nothing), bug, said, come).map(|_| ())
}

fn power_cuts(bug: Option<RaftBug>) -> Checked {
    let said = history();
    for operation in 0.. {
        let (fs, mut come) = (SimFs::default(), Come::default());
        fs.set_fault(operation, Fault::PowerCut);
        if live(&fs, bug, &mut come) {
            return Ok(());
        }
        for survive in SURVIVALS {
            let at = |why| format!("power cut at {operation}, {survive:?}: {why}");
            live_on(&fs.after_power_cut(survive), bug, &said, come).map_err(at)?;
        }
        live_on(&fs.after_kill(), bug, &said, come)
            .map_err(|why| format!("kill at {operation}: {why}"))?;
    }
    Ok(())
}

fn faults(bug: Option<RaftBug>) -> Checked {
    let said = history();
    for fault in [Fault::Io, Fault::Full, Fault::Torn] {
        for operation in 0.. {
            let (fs, mut come) = (SimFs::default(), Come::default());
            fs.set_fault(operation, fault);
            let finished = live(&fs, bug, &mut come);
            let at = |why| format!("{fault:?} at {operation}: {why}");
            live_on(&fs.after_kill(), bug, &said, come).map_err(at)?;
            for survive in [Survive::Nothing, Survive::Everything] {
                live_on(&fs.after_power_cut(survive), bug, &said, come).map_err(at)?;
            }
            if finished && fs.operations() <= operation {
                break;
            }
        }
    }
    Ok(())
}

#[test]
fn acknowledged_is_recovered_recovered_was_begun_and_no_vote_goes_back() {
    power_cuts(None).unwrap();
}

#[test]
fn a_failed_operation_is_final_and_loses_nothing() {
    faults(None).unwrap();
}

/// Proves that the crash matrix can detect bugs.
#[test]
fn planted_bugs_are_found() {
    let bugs = [
        RaftBug::AckBeforeDurable,
        RaftBug::VoteNotAwaited,
        RaftBug::VoteBehindEntries,
        RaftBug::TruncateNotWritten,
        RaftBug::TruncateNotAwaited,
        RaftBug::HeaderWithoutVote,
        RaftBug::PurgeNotWritten,
        RaftBug::PurgeBeforeHeader,
        RaftBug::SnapshotNotSaved,
    ];
    for bug in bugs {
        let found = power_cuts(Some(bug)).and_then(|()| faults(Some(bug)));
        assert!(found.is_err(), "nothing noticed {bug:?}");
    }
}
