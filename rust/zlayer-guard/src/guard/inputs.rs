//! The input of each task of a job with `each`.
//!
//! The worker writes one file for a lane: the offset of each input and that of the file's end, as 32-bit little-endian numbers,
//! and then the inputs. So a task costs two reads, however many there are.

use std::fs::File;
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::FileExt;

use crate::policy::spec::Spec;
use crate::policy::task::Task;

/// Most bytes of an input: what Linux takes for one variable.
const BYTES_MAX: u32 = 128 << 10;

/// Return what a replica runs now: for a lane, the spec of its task.
pub(super) fn spec_for(spec: &Spec, task: Option<Task>) -> std::result::Result<Spec, String> {
    let Some(task) = task else { return Ok(spec.clone()) };
    let path = spec.tasks.as_ref().and_then(|tasks| tasks.inputs.as_deref());
    let input = path.map_or(Ok(String::new()), |path| read(path, task.index));
    input.map(|input| spec.of_task(task, &input)).map_err(|error| format!("TASK_INPUT: {error}"))
}

fn read(path: &str, index: u32) -> Result<String> {
    let (file, mut offsets) = (File::open(path)?, [[0; 4]; 2]);
    file.read_exact_at(offsets.as_flattened_mut(), 4 * u64::from(index))?;
    let [start, end] = offsets.map(u32::from_le_bytes);
    let length = end.checked_sub(start).filter(|length| *length <= BYTES_MAX);
    let mut input = vec![0; length.ok_or(ErrorKind::InvalidData)? as usize];
    file.read_exact_at(&mut input, start.into())?;
    String::from_utf8(input).map_err(Error::other)
}
