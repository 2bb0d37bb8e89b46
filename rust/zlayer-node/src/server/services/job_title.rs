//! The text by which users recognise a job whose name was generated.

use zlayer_core::names::qualified::local_name;
use zlayer_core::service::{Run, ServiceRecord};

/// Maximum number of characters in a title.
const TITLE_MAX: usize = 80;

/// Return the Slurm name of a batch script, or else the beginning of the job's command; `None` for a service.
pub(crate) fn of(service: &ServiceRecord, version: u64) -> Option<String> {
    let version = service.versions.get(&version)?;
    let job = version.spec.job.as_ref()?;
    // `sbatch` names a job by its number, and stores the Slurm name as the version's message.
    let is_script =
        job.temporary && local_name(&service.name).bytes().all(|byte| byte.is_ascii_digit());
    Some(match version.note.as_ref().filter(|note| is_script && !note.message.is_empty()) {
        Some(note) => one_line(std::slice::from_ref(&note.message), TITLE_MAX),
        None => command(&version.spec.run, TITLE_MAX),
    })
}

/// Return the first `length` characters of a command, on one line.
pub(super) fn command(run: &Run, length: usize) -> String {
    let words = match run {
        Run::Exec(words) => words.as_slice(),
        Run::Python(function) => std::slice::from_ref(function),
        Run::Attached => &[],
    };
    one_line(words, length)
}

fn one_line(words: &[String], length: usize) -> String {
    let spaced = words.iter().flat_map(|word| " ".chars().chain(word.chars())).skip(1);
    spaced
        .map(|character| if character.is_control() { ' ' } else { character })
        .take(length)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_put_on_one_line_and_cut_between_characters() {
        let run = Run::Exec(vec!["sh".into(), "-c".into(), "a\nb é!".into()]);
        assert_eq!(command(&run, 11), "sh -c a b é");
        assert_eq!(command(&Run::Attached, 11), "");
    }
}
