//! Conversions of lanes and task outcomes to and from their wire messages.

use std::collections::BTreeSet;

use zlayer_core::job::{
    GangMember, LEFT_NAMES_MAX, Lane, LeftFiles, Output, TaskEnd, TaskOutcome, TaskRange, Usage,
};
use zlayer_core::service::is_sha256;
use zlayer_scheduler::scheduling::DETAIL_MAX;
use zlayer_wire::{Message, v1};

/// Maximum bytes of the outcomes in a report: about 1,500 ranges. The others follow once these are
/// recorded.
pub const OUTCOMES_BYTES: usize = 32 << 10;

/// Maximum bytes of the left files in a report. With the replicas and outcomes, the report fits
/// into a message.
const LEFT_BYTES: usize = 16 << 10;

/// Encoding overhead of a message in a list, in bytes.
const ITEM_BYTES: usize = 4;

pub(crate) fn lane_from_wire(wire: v1::Lane) -> Lane {
    let v1::Lane { run, tasks, next_seq, recall_below, gang, kill } = wire;
    let range = |v1::TaskRange { seq, first, count, attempt, restarts }| TaskRange {
        seq,
        first,
        count,
        attempt,
        restarts: (restarts > 0).then_some(restarts),
    };
    let gang = gang.map(|gang| GangMember {
        rank: gang.rank,
        node_rank: gang.node_rank,
        node_count: gang.node_count,
        local_rank: gang.local_rank,
        local_count: gang.local_count,
        master_addr: gang.master_addr,
        master_port: u16::try_from(gang.master_port).unwrap_or_default(),
    });
    Lane { run, tasks: tasks.into_iter().map(range).collect(), next_seq, recall_below, gang, kill }
}

pub(crate) fn lane_to_wire(lane: &Lane) -> v1::Lane {
    let range = |&TaskRange { seq, first, count, attempt, restarts }| v1::TaskRange {
        seq,
        first,
        count,
        attempt,
        restarts: restarts.unwrap_or(0),
    };
    v1::Lane {
        run: lane.run,
        tasks: lane.tasks.iter().map(range).collect(),
        next_seq: lane.next_seq,
        recall_below: lane.recall_below,
        kill: lane.kill,
        gang: lane.gang.as_ref().map(|gang| v1::GangMember {
            rank: gang.rank,
            node_rank: gang.node_rank,
            node_count: gang.node_count,
            local_rank: gang.local_rank,
            local_count: gang.local_count,
            master_addr: gang.master_addr.clone(),
            master_port: gang.master_port.into(),
        }),
    }
}

/// Read an outcome; `None` if its end is unknown, or its range of tasks is empty or overflows.
pub(crate) fn outcome_from_wire(wire: &v1::TaskOutcome) -> Option<TaskOutcome> {
    let &v1::TaskOutcome { fence, seq, first, count, code, busy_ms, .. } = wire;
    let detail = || wire.detail.chars().filter(|c| !c.is_control()).take(DETAIL_MAX).collect();
    let end = match wire.end() {
        v1::TaskEnd::Unspecified => return None,
        v1::TaskEnd::Succeeded => TaskEnd::Succeeded,
        v1::TaskEnd::Exit => TaskEnd::Exit(code),
        v1::TaskEnd::Signal => TaskEnd::Signal(u8::try_from(code).unwrap_or_default()),
        v1::TaskEnd::TimedOut => TaskEnd::TimedOut,
        v1::TaskEnd::OutOfMemory => TaskEnd::OutOfMemory,
        v1::TaskEnd::NotStarted => TaskEnd::NotStarted(detail()),
        v1::TaskEnd::NoOutput => TaskEnd::NoOutput(detail()),
        v1::TaskEnd::Interrupted => TaskEnd::Interrupted,
        v1::TaskEnd::Returned => TaskEnd::Returned,
    };
    let fits = first.checked_add(count).is_some() && seq.checked_add(count.into()).is_some();
    let usage = wire.usage.map(|v1::TaskUsage { cpu_ms, peak_bytes, slowest_ms, slowest_task }| {
        Usage { cpu_ms, peak_bytes, slowest_ms, slowest_task }
    });
    let archive = |sha256: &str, size| {
        (count == 1 && is_sha256(sha256)).then(|| Output { sha256: sha256.to_owned(), size })
    };
    (count > 0 && fits).then_some(TaskOutcome {
        fence,
        seq,
        first,
        count,
        end,
        busy_ms,
        usage,
        output: archive(&wire.output_sha256, wire.output_bytes),
        checkpoint: archive(&wire.checkpoint_sha256, wire.checkpoint_bytes),
    })
}

fn outcome_to_wire(outcome: &TaskOutcome) -> v1::TaskOutcome {
    let &TaskOutcome {
        fence,
        seq,
        first,
        count,
        ref end,
        busy_ms,
        usage,
        ref output,
        ref checkpoint,
    } = outcome;
    let (end, code, detail) = match end {
        TaskEnd::Succeeded => (v1::TaskEnd::Succeeded, 0, ""),
        TaskEnd::Exit(code) => (v1::TaskEnd::Exit, *code, ""),
        TaskEnd::Signal(signal) => (v1::TaskEnd::Signal, (*signal).into(), ""),
        TaskEnd::TimedOut => (v1::TaskEnd::TimedOut, 0, ""),
        TaskEnd::OutOfMemory => (v1::TaskEnd::OutOfMemory, 0, ""),
        TaskEnd::NotStarted(reason) => (v1::TaskEnd::NotStarted, 0, reason.as_str()),
        TaskEnd::NoOutput(reason) => (v1::TaskEnd::NoOutput, 0, reason.as_str()),
        TaskEnd::Interrupted | TaskEnd::Cancelled => (v1::TaskEnd::Interrupted, 0, ""),
        TaskEnd::Returned => (v1::TaskEnd::Returned, 0, ""),
    };
    let end = end.into();
    let detail = detail.to_owned();
    let usage = usage.map(|Usage { cpu_ms, peak_bytes, slowest_ms, slowest_task }| v1::TaskUsage {
        cpu_ms,
        peak_bytes,
        slowest_ms,
        slowest_task,
    });
    let (output_sha256, output_bytes) =
        output.as_ref().map_or_default(|archive| (archive.sha256.clone(), archive.size));
    let (checkpoint_sha256, checkpoint_bytes) =
        checkpoint.as_ref().map_or_default(|archive| (archive.sha256.clone(), archive.size));
    v1::TaskOutcome {
        fence,
        seq,
        first,
        count,
        end,
        code,
        detail,
        busy_ms,
        usage,
        output_sha256,
        output_bytes,
        checkpoint_sha256,
        checkpoint_bytes,
    }
}

/// Add as many outcomes to a report as fit.
///
/// A lane with outcomes that don't fit is not reported as ended yet: the leader would run those
/// tasks again.
pub(crate) fn add_outcomes(report: &mut v1::ReplicaReport, outcomes: &[TaskOutcome]) {
    let mut bytes = 0;
    let fits = |wire: &v1::TaskOutcome| {
        bytes += wire.encoded_len() + ITEM_BYTES;
        bytes <= OUTCOMES_BYTES
    };
    report.outcomes = outcomes.iter().map(outcome_to_wire).take_while(fits).collect();
    let unsent_fences: BTreeSet<u64> =
        outcomes[report.outcomes.len()..].iter().map(|outcome| outcome.fence).collect();
    for replica in &mut report.replicas {
        if replica.state() == v1::ReplicaState::Ended && unsent_fences.contains(&replica.fence) {
            replica.set_state(v1::ReplicaState::Stopping);
        }
    }
}

/// Read a report of the files that tasks left, dropping names that are too long or contain control
/// characters.
pub(crate) fn left_files_from_wire(wire: &v1::LeftFiles) -> LeftFiles {
    let &v1::LeftFiles { ref job, fence, files, bytes, task, ref names, deleted } = wire;
    let (names_max, bytes_max) = LEFT_NAMES_MAX;
    let names =
        names.iter().filter(|name| name.len() <= bytes_max && !name.contains(char::is_control));
    let names = names.take(names_max).cloned().collect();
    LeftFiles { job: job.clone(), fence, files, bytes, task, names, deleted }
}

/// Write as many reports of left files as fit. Once half of the space is used, further reports omit
/// their file names.
pub(crate) fn left_files_to_wire(left: &[LeftFiles]) -> Vec<v1::LeftFiles> {
    let mut used = 0;
    let written = left.iter().map_while(|entry| {
        let &LeftFiles { ref job, fence, files, bytes, task, ref names, deleted } = entry;
        let names = if used < LEFT_BYTES / 2 { names.clone() } else { Vec::new() };
        let wire = v1::LeftFiles { job: job.clone(), fence, files, bytes, task, names, deleted };
        used += wire.encoded_len() + ITEM_BYTES;
        (used <= LEFT_BYTES).then_some(wire)
    });
    written.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(fence: u64, seq: u64, end: TaskEnd) -> TaskOutcome {
        let usage = Some(Usage { cpu_ms: 20, peak_bytes: 9, slowest_ms: 25, slowest_task: 7 });
        let output = (!end.is_failure()).then_some(Output { sha256: "a".repeat(64), size: 1 });
        let checkpoint = end.is_failure().then_some(Output { sha256: "b".repeat(64), size: 2 });
        TaskOutcome {
            busy_ms: 30,
            usage,
            output,
            checkpoint,
            ..TaskOutcome::new(fence, seq, 7, 1, end)
        }
    }

    #[test]
    fn lanes_and_outcomes_round_trip_through_their_wire_messages() {
        let gang = GangMember {
            rank: 5,
            node_rank: 2,
            node_count: 3,
            local_rank: 1,
            local_count: 4,
            master_addr: "fd00::5".into(),
            master_port: 20_001,
        };
        let tasks = vec![TaskRange { seq: 9, first: 100, count: 3, attempt: 2, restarts: Some(4) }];
        let lane =
            Lane { run: 4, tasks, next_seq: 12, recall_below: 10, gang: Some(gang), kill: true };
        assert_eq!(lane_from_wire(lane_to_wire(&lane)), lane);
        for end in [
            TaskEnd::Succeeded,
            TaskEnd::Exit(3),
            TaskEnd::Signal(9),
            TaskEnd::TimedOut,
            TaskEnd::OutOfMemory,
            TaskEnd::NotStarted("no such program".into()),
            TaskEnd::NoOutput("model.pt is missing".into()),
            TaskEnd::Interrupted,
            TaskEnd::Returned,
        ] {
            let outcome = outcome(1, 2, end);
            assert_eq!(outcome_from_wire(&outcome_to_wire(&outcome)), Some(outcome));
        }
    }

    #[test]
    fn left_files_lose_their_names_before_they_are_left_out() {
        let names = vec!["n".repeat(200); 3];
        let entry = LeftFiles { job: "train".into(), files: 3, names, ..LeftFiles::default() };
        let wire = left_files_to_wire(&vec![entry.clone(); 300]);
        assert_eq!(
            (wire.len(), left_files_from_wire(&wire[0]), wire[299].names.len()),
            (300, entry, 0)
        );
        let names = ["a\nb".into(), "n".repeat(201), "ok".into()].into();
        assert_eq!(
            left_files_from_wire(&v1::LeftFiles { names, ..Default::default() }).names,
            ["ok"]
        );
    }

    #[test]
    fn an_invalid_outcome_is_ignored() {
        let good = || outcome_to_wire(&outcome(1, 2, TaskEnd::Succeeded));
        for wrong in [
            v1::TaskOutcome { end: 99, ..good() },
            v1::TaskOutcome { count: 0, ..good() },
            v1::TaskOutcome { first: u32::MAX, ..good() },
            v1::TaskOutcome { seq: u64::MAX, ..good() },
        ] {
            assert_eq!(outcome_from_wire(&wrong), None);
        }
    }

    #[test]
    fn a_lane_has_not_ended_while_its_outcomes_do_not_fit() {
        let state = v1::ReplicaState::Ended.into();
        let ended = |fence| v1::ReplicaStatus { fence, state, ..Default::default() };
        let mut report =
            v1::ReplicaReport { replicas: vec![ended(1), ended(2)], ..Default::default() };
        let failed = |seq| outcome(1 + seq / 100, seq, TaskEnd::NotStarted("x".repeat(200)));
        add_outcomes(&mut report, &(0..200).map(failed).collect::<Vec<_>>());
        assert!((100..200).contains(&report.outcomes.len()));
        let states: Vec<_> = report.replicas.iter().map(v1::ReplicaStatus::state).collect();
        assert_eq!(states, [v1::ReplicaState::Ended, v1::ReplicaState::Stopping]);
    }
}
