//! Outcomes from workers below [`zlayer_core::job::HISTORY_LEVEL`], which report a stopped task as succeeded if it exits with 0.

use zlayer_core::job::{TaskEnd, TaskOutcome};

/// Turn the last success of a lane that has ended into an interruption, unless it was reported before, while the lane ran.
///
/// The task may have finished just before its signal. Running it again is safer than calling unfinished work done.
pub(super) fn doubt_last_success(known: &[TaskOutcome], reported: &mut Vec<TaskOutcome>) {
    let started = reported.iter_mut().filter(|one| one.count > 0 && one.end != TaskEnd::Returned);
    let last = started.max_by_key(|one| one.seq);
    let Some(last) = last.filter(|last| last.end == TaskEnd::Succeeded) else { return };
    let seq = last.seq.saturating_add((last.count - 1).into());
    let covers =
        |one: &TaskOutcome| seq.checked_sub(one.seq).is_some_and(|at| at < one.count.into());
    if known.iter().any(|one| one.end == TaskEnd::Succeeded && covers(one)) {
        return;
    }
    last.count -= 1;
    let (fence, first) = (last.fence, last.first.saturating_add(last.count));
    reported.retain(|one| one.count > 0);
    reported.push(TaskOutcome::new(fence, seq, first, 1, TaskEnd::Interrupted));
}
