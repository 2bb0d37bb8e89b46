//! The input of each task of a job with `each`.
//!
//! The worker writes one file per lane: the offset of each input and of the file's end, as 32-bit
//! little-endian numbers, followed by the inputs. So finding a task's input takes two reads,
//! however many inputs there are.

use std::fs::File;
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use crate::policy::spec::Spec;
use crate::policy::task::{INPUT_MARK, Task};

/// Maximum size of an input in bytes: Linux's limit for one environment variable.
const BYTES_MAX: u32 = 128 << 10;

/// Maximum total size of an input's copies in one task, in bytes: Linux starts no program with
/// more.
const FILLED_BYTES_MAX: usize = 6 << 20;

/// Return the spec to run now: the replica's own or, for a lane, the spec filled in for `task`.
pub(super) fn spec_for(spec: &Spec, task: Option<Task>) -> std::result::Result<Spec, String> {
    let Some(task) = task else { return Ok(spec.clone()) };
    let path = spec.tasks.as_ref().and_then(|tasks| tasks.inputs.as_deref());
    let input = path.map_or(Ok(String::new()), |path| read(path, task.index));
    let input = input.map_err(|error| format!("TASK_INPUT: {error}"))?;
    let texts = spec.argv.iter().map(String::as_str).chain(spec.env.iter().map(|(_, value)| value));
    let uses = texts.flat_map(|text| text.matches(INPUT_MARK));
    if !input.is_empty() && uses.count() > FILLED_BYTES_MAX / input.len() {
        return Err(format!(
            "TASK_INPUT: its copies in the command and the variables exceed {FILLED_BYTES_MAX} bytes"
        ));
    }
    Ok(spec.for_task(task, &input))
}

fn read(path: &str, index: u32) -> Result<String> {
    // Non-blocking, because a task that runs as the worker's user could replace the file with a
    // pipe.
    let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    let mut offsets = [[0; 4]; 2];
    file.read_exact_at(offsets.as_flattened_mut(), 4 * u64::from(index))?;
    let [start, end] = offsets.map(u32::from_le_bytes);
    let length = end.checked_sub(start).filter(|length| *length <= BYTES_MAX);
    let mut input = vec![0; length.ok_or(ErrorKind::InvalidData)? as usize];
    file.read_exact_at(&mut input, start.into())?;
    String::from_utf8(input).map_err(Error::other)
}
