//! Corrects outcomes from workers below [`zlayer_core::job::HISTORY_LEVEL`], which report a stopped
//! task as succeeded if it exits with 0.

use zlayer_core::job::{TaskEnd, TaskOutcome};

/// For a job replica that has ended, count its last successful task as interrupted, unless that
/// success was already reported while the replica ran.
///
/// The task may have finished just before its signal. Running it again is safer than calling
/// unfinished work done.
pub(super) fn distrust_last_success(known: &[TaskOutcome], reported: &mut Vec<TaskOutcome>) {
    let started =
        reported.iter_mut().filter(|outcome| outcome.count > 0 && outcome.end != TaskEnd::Returned);
    let last = started.max_by_key(|outcome| outcome.seq);
    let Some(last) = last.filter(|last| last.end == TaskEnd::Succeeded) else { return };
    let seq = last.seq.saturating_add((last.count - 1).into());
    let covers = |outcome: &TaskOutcome| {
        seq.checked_sub(outcome.seq).is_some_and(|offset| offset < outcome.count.into())
    };
    if known.iter().any(|outcome| outcome.end == TaskEnd::Succeeded && covers(outcome)) {
        return;
    }
    last.count -= 1;
    let fence = last.fence;
    let first = last.first.saturating_add(last.count);
    reported.retain(|outcome| outcome.count > 0);
    reported.push(TaskOutcome::new(fence, seq, first, 1, TaskEnd::Interrupted));
}
