//! The crash matrix of the log: a run is interrupted at every operation of its disk, in every known
//! way, and the log is opened again. Its contents must be those after some step between the last
//! acknowledged and the last begun one, so that no vote goes back, no entry is lost, and no
//! truncated entry comes back.

use std::panic::{AssertUnwindSafe, catch_unwind};

use zlayer_wal::sim::{Fault, SimFs, Survive};

use super::scripted_log::{LogContents, Progress, ScriptedLog, history};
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

fn run_script(fs: &SimFs, bug: Option<RaftBug>, progress: &mut Progress) -> bool {
    ScriptedLog::open(fs, bug).is_ok_and(|mut life| life.run_script(0, progress))
}

/// Opens the log on a sound disk and checks it. Returns it, and the number of steps that it contains.
fn reopen(
    fs: &SimFs,
    bug: Option<RaftBug>,
    contents: &[LogContents],
    progress: Progress,
) -> Result<(ScriptedLog, usize), String> {
    let opened = catch_unwind(AssertUnwindSafe(|| ScriptedLog::open(fs, bug)));
    let life = match opened {
        Ok(Ok(life)) => life,
        Ok(Err(error)) => return Err(format!("refused to open: {error}")),
        Err(_) => return Err("it says what nobody said".into()),
    };
    let fits =
        (progress.promised..=progress.begun).find(|position| contents[*position] == life.contents);
    match fits {
        Some(step) => Ok((life, step)),
        None => match contents.iter().rposition(|candidate| *candidate == life.contents) {
            Some(position) => Err(format!("it is at step {position}: {progress:?}")),
            None => Err(format!("it was never so: {:?}", life.contents)),
        },
    }
}

/// Opens the log, and cuts the power so that all unsynced data is lost. Everything that was served
/// must still be there, and the script must then run to its end.
fn recover_and_finish(
    fs: &SimFs,
    bug: Option<RaftBug>,
    contents: &[LogContents],
    progress: Progress,
) -> Checked {
    let (life, step) = reopen(fs, bug, contents, progress)?;
    drop(life);
    let fs = fs.after_power_cut(Survive::Nothing);
    let served = Progress { promised: step, begun: step };
    let (mut life, step) = reopen(&fs, bug, contents, served)?;
    let mut progress = Progress { promised: step, begun: step };
    let lived = catch_unwind(AssertUnwindSafe(|| life.run_script(step, &mut progress)));
    drop(life);
    match lived {
        Ok(true) => {}
        Ok(false) => return Err("a sound disk refused".into()),
        Err(_) => return Err("it could not go on".into()),
    }
    reopen(&fs.after_power_cut(Survive::Nothing), bug, contents, progress).map(|_| ())
}

fn power_cuts(bug: Option<RaftBug>) -> Checked {
    let contents = history();
    for operation in 0.. {
        let fs = SimFs::default();
        let mut progress = Progress::default();
        fs.set_fault(operation, Fault::PowerCut);
        if run_script(&fs, bug, &mut progress) {
            return Ok(());
        }
        for survive in SURVIVALS {
            let at = |reason| format!("power cut at {operation}, {survive:?}: {reason}");
            recover_and_finish(&fs.after_power_cut(survive), bug, &contents, progress)
                .map_err(at)?;
        }
        recover_and_finish(&fs.after_kill(), bug, &contents, progress)
            .map_err(|reason| format!("kill at {operation}: {reason}"))?;
    }
    Ok(())
}

fn faults(bug: Option<RaftBug>) -> Checked {
    let contents = history();
    for fault in [Fault::Io, Fault::Full, Fault::Torn] {
        for operation in 0.. {
            let fs = SimFs::default();
            let mut progress = Progress::default();
            fs.set_fault(operation, fault);
            let finished = run_script(&fs, bug, &mut progress);
            let at = |reason| format!("{fault:?} at {operation}: {reason}");
            recover_and_finish(&fs.after_kill(), bug, &contents, progress).map_err(at)?;
            for survive in [Survive::Nothing, Survive::Everything] {
                recover_and_finish(&fs.after_power_cut(survive), bug, &contents, progress)
                    .map_err(at)?;
            }
            if finished && fs.operations() <= operation {
                break;
            }
        }
    }
    Ok(())
}

#[test]
fn a_power_cut_at_any_operation_keeps_acknowledged_entries_and_votes() {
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
        let result = power_cuts(Some(bug)).and_then(|()| faults(Some(bug)));
        assert!(result.is_err(), "nothing noticed {bug:?}");
    }
}
