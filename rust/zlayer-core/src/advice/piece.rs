//! A suggested command, and its command-line form.

use std::borrow::Cow;
use std::fmt;

use serde::Serialize;

use super::verbs::{AdviceVerb, Audience, SubjectKind};
use crate::names::qualified::{QualifiedName, qualify};

const PROGRAM: &str = "zlayerd ";
const PROJECT_OPTION: &str = " --project ";
const SUBJECT: &str = "{subject}";
const ARGUMENT: &str = "{argument}";

/// A command that may help. Do not run it automatically: some commands, such as `volume_discard`,
/// lose data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Advice {
    /// What to do.
    pub verb: AdviceVerb,
    /// Project-local name of the command's target; empty if the verb takes none.
    pub subject: String,
    /// A further value that the verb takes, such as the number of a run; may be empty.
    pub argument: String,
    /// The project that the command acts in; null if it concerns the cluster.
    pub project: Option<String>,
    /// Whether the command requires a token that is not limited to a project.
    pub needs_admin: bool,
    /// The command line. Words in upper case are for the reader to fill in.
    pub command: String,
}

impl Advice {
    /// Create advice. For a verb within a project, `subject` is a qualified name; a verb that lists
    /// objects uses only its project.
    pub fn new(verb: AdviceVerb, subject: impl fmt::Display) -> Self {
        let (kind, audience, template) = verb.row();
        let subject = subject.to_string();
        let (project, name) = match kind {
            SubjectKind::Cluster => (None, &*subject),
            SubjectKind::Project => (Some(&*subject), &*subject),
            SubjectKind::Service
            | SubjectKind::Job
            | SubjectKind::Application
            | SubjectKind::Volume
            | SubjectKind::Secret => {
                let QualifiedName { project, name } = QualifiedName::parse(&subject);
                (Some(project), name)
            }
        };
        let advice = Self {
            verb,
            subject: if template.contains(SUBJECT) { name.to_owned() } else { String::new() },
            argument: String::new(),
            project: project.map(str::to_owned),
            needs_admin: audience == Audience::Admin,
            command: String::new(),
        };
        advice.with("")
    }

    /// Set the verb's additional argument.
    #[must_use]
    pub fn with(mut self, argument: impl fmt::Display) -> Self {
        let (kind, _, template) = self.verb.row();
        self.argument = argument.to_string();
        let fill = |part: &str| part.replace(ARGUMENT, &quoted(&self.argument));
        let parts: Vec<String> = template.split(SUBJECT).map(fill).collect();
        self.command = format!("{PROGRAM}{}", parts.join(&quoted(&self.subject)));
        if let Some(project) = self.project.as_ref().filter(|_| kind != SubjectKind::Project) {
            self.command = format!("{}{PROJECT_OPTION}{}", self.command, quoted(project));
        }
        self
    }

    /// Format the command without `--project`, as releases below feature level 6 do.
    pub(crate) fn without_project(&self) -> String {
        format!("`{}`", self.command.split(PROJECT_OPTION).next().unwrap_or_default())
    }

    /// Extract the suggested commands from an error message, in order. This is needed because
    /// servers, including those of earlier releases, exchange errors as text. Do not use this on
    /// text that may quote a program's output: that output could then pose as advice.
    pub fn quoted_in(message: &str) -> Vec<Self> {
        // Text after the last backtick is either not a command or a truncated one.
        let closed = message.rsplit_once('`').map_or("", |(before, _)| before);
        let commands = closed.split('`').filter(|part| part.starts_with(PROGRAM));
        let parse = |command| AdviceVerb::ALL.iter().find_map(|verb| Self::parse(*verb, command));
        commands.filter_map(parse).collect()
    }

    /// Parse `command` as advice with this verb; return `None` if it does not match.
    fn parse(verb: AdviceVerb, command: &str) -> Option<Self> {
        let arguments = command.strip_prefix(PROGRAM)?;
        let (arguments, project) = arguments.rsplit_once(PROJECT_OPTION).unwrap_or((arguments, ""));
        let value = |placeholder: &str| {
            let mut pairs = verb.row().2.split(' ').zip(arguments.split(' '));
            pairs.find(|(word, _)| *word == placeholder).map_or("", |(_, value)| value)
        };
        let name = value(SUBJECT);
        let subject = if project.is_empty() { name.to_owned() } else { qualify(project, name) };
        Some(Self::new(verb, subject).with(value(ARGUMENT)))
            .filter(|advice| advice.command == command)
    }
}

/// Formats the command in backticks, as it appears in messages.
impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.command)
    }
}

/// Quote a word, if necessary, so that a shell reads it as a single argument.
fn quoted(word: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"@%+=:,./_-".contains(&byte);
    if !word.is_empty() && word.bytes().all(is_plain) {
        return Cow::Borrowed(word);
    }
    Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_within_a_project_names_it_even_if_it_is_the_default() {
        for (volume, project) in [("lab..db.0.data", "lab"), ("db.0.data", "default")] {
            let advice = Advice::new(AdviceVerb::VolumeDiscard, volume);
            let words = format!("`zlayerd volume rm --force db.0.data --project {project}`");
            assert_eq!(advice.to_string(), words);
            assert_eq!((&*advice.subject, advice.project.as_deref()), ("db.0.data", Some(project)));
        }
        let list = Advice::new(AdviceVerb::VolumeLs, "lab..db");
        assert_eq!((&*list.subject, &*list.command), ("", "zlayerd volume ls --project lab"));
    }

    #[test]
    fn arguments_are_quoted_for_the_shell() {
        let advice = Advice::new(AdviceVerb::NodeGrant, 7).with("kv:r:it's; {subject}");
        assert_eq!(advice.command, r"zlayerd node grant 7 'kv:r:it'\''s; {subject}'");
        assert_eq!((advice.project, advice.needs_admin), (None, true));
    }

    #[test]
    fn every_verb_is_parsed_back_from_a_message() {
        for &verb in AdviceVerb::ALL {
            let (kind, _, template) = verb.row();
            let is_local = !matches!(kind, SubjectKind::Project | SubjectKind::Cluster);
            let advice = Advice::new(verb, if is_local { "lab..db" } else { "lab" });
            let advice = advice.with(if template.contains(ARGUMENT) { "3" } else { "" });
            assert_eq!(Advice::quoted_in(&format!("`needs`: run {advice}")), [advice]);
        }
        assert_eq!(Advice::quoted_in("run `zlayerd job rm train`, in some project"), []);
        assert_eq!(Advice::quoted_in("cut off: `zlayerd job rm train --project la"), []);
    }
}
