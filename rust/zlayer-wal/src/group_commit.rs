//! The log's thread: commits all queued records as one batch, and calls their callbacks in order.
//!
//! The thread never waits for more records. The next batch accumulates during a sync, so a slower disk gets larger
//! batches. While the log is idle, a thread that may block can commit its own record instead.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::error::WalError;
use crate::fs::Lock;
use crate::queue::{Completion, Job, Queue};
use crate::writer::Writer;

/// Runs until the queue is closed or an operation fails. After a failure the directory stays locked until the process
/// exits, because the process could read back cached data that is not on disk.
///
/// A full disk is not such a failure. The lock is then returned, and is held until the log's owner stops the log.
pub(crate) fn run(
    queue: &Queue,
    lock: Box<dyn Lock>,
    batch_bytes_max: usize,
) -> Option<Box<dyn Lock>> {
    let result = catch_unwind(AssertUnwindSafe(|| process_jobs(queue, batch_bytes_max)));
    let error = match result {
        Ok(Ok(())) => {
            queue.end(WalError::ShutDown);
            return None;
        }
        Ok(Err(error)) => error,
        Err(panic) => WalError::panicked(panic.as_ref()),
    };
    let lock = if error.is_out_of_space() {
        Some(lock)
    } else {
        std::mem::forget(lock);
        None
    };
    queue.end(error);
    lock
}

/// Commits one record in the calling thread, with the writer from [`Queue::borrow_writer`].
pub(crate) fn commit_alone(
    queue: &Queue,
    mut writer: Box<Writer>,
    record: &[u8],
    done: Completion,
) {
    // The writer is given back only after the callback, so that callbacks stay in order.
    let result = catch_unwind(AssertUnwindSafe(move || {
        let index = writer.commit(std::iter::once(record));
        done.finish(index.clone());
        index.map(|_| writer)
    }));
    queue.give_back(result.unwrap_or_else(|panic| Err(WalError::panicked(panic.as_ref()))));
}

fn process_jobs(queue: &Queue, batch_bytes_max: usize) -> Result<(), WalError> {
    let (mut writer, mut jobs) = queue.take(None)?;
    while !jobs.is_empty() {
        while let Some(job) = jobs.pop_front() {
            let result = match job {
                Job::Purge { upto } => writer.purge(upto),
                Job::Append { record, done } => {
                    let batch = gather(record, done, &mut jobs, batch_bytes_max);
                    commit(&mut writer, batch)
                }
            };
            if let Err(error) = result {
                // Keeps the callbacks in order: these jobs are older than those still in the queue.
                for job in jobs {
                    if let Job::Append { done, .. } = job {
                        done.finish(Err(error.clone()));
                    }
                }
                return Err(error);
            }
        }
        (writer, jobs) = queue.take(Some(writer))?;
    }
    writer.mark_end(Vec::new());
    Ok(())
}

type Group = (Vec<Vec<u8>>, Vec<Completion>);

/// Takes as many of the next records as fit into one batch.
fn gather(record: Vec<u8>, done: Completion, jobs: &mut VecDeque<Job>, bytes_max: usize) -> Group {
    let mut bytes = record.len();
    let mut records = vec![record];
    let mut completions = vec![done];
    while let Some(Job::Append { record, .. }) = jobs.front() {
        bytes += record.len();
        if bytes > bytes_max {
            break;
        }
        if let Some(Job::Append { record, done }) = jobs.pop_front() {
            records.push(record);
            completions.push(done);
        }
    }
    (records, completions)
}

fn commit(writer: &mut Writer, (records, completions): Group) -> Result<(), WalError> {
    let result = writer.commit(records.iter().map(Vec::as_slice));
    for (completion, offset) in completions.into_iter().zip(0..) {
        completion.finish(result.clone().map(|first| first + offset));
    }
    result.map(|_| ())
}
