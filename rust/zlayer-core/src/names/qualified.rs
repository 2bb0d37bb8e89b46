//! Qualified names: `PROJECT..NAME`, or `NAME` alone in the project `default`.

use std::fmt;

use crate::names::labels::{is_dns_label, is_name};

/// The project used when none is named. It has no limits, and always exists.
pub const DEFAULT: &str = "default";

/// Separates the project from the name. No name contains it, and it is safe in file names and URLs.
pub const SEPARATOR: &str = "..";

/// The rule for project names, for error messages.
pub const PROJECT_RULE: &str = "1 to 32 of a-z, 0-9 and '-', with a letter or digit at both ends";

/// Maximum length of a project name. With the longest name, slot and fence, a replica's name still
/// fits the guard's limit.
const PROJECT_BYTES_MAX: usize = 32;

/// The name of a service, job or secret, with its project. Records store it as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct QualifiedName<'a> {
    /// Name of the project.
    pub project: &'a str,
    /// The name within the project.
    pub name: &'a str,
}

impl<'a> QualifiedName<'a> {
    /// Split the text of a qualified name.
    pub fn parse(text: &'a str) -> Self {
        let (project, name) = text.split_once(SEPARATOR).unwrap_or((DEFAULT, text));
        Self { project, name }
    }

    /// Format the name for a reader in the given project: `web` in the same project, and
    /// `vision/web` in any other.
    pub fn seen_from(self, reader: &str) -> String {
        let Self { project, name } = self;
        if project == reader { name.to_owned() } else { format!("{project}/{name}") }
    }
}

impl fmt::Display for QualifiedName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.project {
            DEFAULT => f.write_str(self.name),
            project => write!(f, "{project}{SEPARATOR}{}", self.name),
        }
    }
}

/// Return the project of a qualified name.
pub fn project_of(qualified: &str) -> &str {
    QualifiedName::parse(qualified).project
}

/// Return a qualified name without its project.
pub fn local_name(qualified: &str) -> &str {
    QualifiedName::parse(qualified).name
}

/// Return the qualified form of a name in a project.
pub fn qualify(project: &str, name: &str) -> String {
    QualifiedName { project, name }.to_string()
}

/// Return the qualified form of a name in the same project as `qualified`, such as that of a
/// service's secret.
pub fn sibling(qualified: &str, name: &str) -> String {
    qualify(project_of(qualified), name)
}

/// Whether the text may be the name of a project. It is one label of a DNS name.
pub fn is_project_name(text: &str) -> bool {
    text.len() <= PROJECT_BYTES_MAX && is_dns_label(text)
}

/// Whether the text is a qualified name, in its canonical spelling.
pub fn is_qualified(text: &str) -> bool {
    match text.split_once(SEPARATOR) {
        Some((project, name)) => project != DEFAULT && is_project_name(project) && is_name(name),
        None => is_name(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_spelling_and_one_project() {
        for (project, name, text) in [("default", "a.b", "a.b"), ("red", "a.b", "red..a.b")] {
            assert_eq!(qualify(project, name), text);
            assert_eq!(QualifiedName::parse(text), QualifiedName { project, name });
            assert!(is_qualified(text));
        }
        for text in ["default..a", "..a", "red..", "red...a", "red..blue..a", "Red..a", "a.b..c"] {
            assert!(!is_qualified(text), "{text}");
        }
    }
}
