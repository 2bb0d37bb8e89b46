//! The text by which users recognise a job whose name was generated.

use zlayer_core::service::{Run, ServiceRecord};

/// Maximum number of characters in a title.
const TITLE_MAX: usize = 80;

/// Return the Slurm name of a batch script, or else the beginning of the job's command; `None` for a service.
pub(crate) fn of(service: &ServiceRecord, version: u64) -> Option<String> {
    let spec = service.spec(version).ok().filter(|spec| spec.is_job())?;
    Some(match service.script_name(version) {
        Some(name) => one_line(&[name.to_owned()], TITLE_MAX),
        None => command(&spec.run, TITLE_MAX),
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
