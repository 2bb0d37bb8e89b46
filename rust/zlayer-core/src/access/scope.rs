//! The scope of a request: one project, or all. It decides what the request may reach, and how
//! names appear in the response.
//!
//! Only the *names* in a response depend on the scope. A message about a service or job always
//! uses project-local names, whoever reads it, so no text ever has to be searched for names.

use crate::names::qualified::{DEFAULT, QualifiedName, SEPARATOR};

/// The projects that a request can access.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Scope {
    /// The whole cluster. Names are qualified, in requests and in responses.
    #[default]
    All,
    /// One project. Names are local, and the objects of other projects are invisible.
    Project(String),
}

impl Scope {
    /// Return the scope of a project, or of the whole cluster for `None`.
    pub fn new(project: Option<&str>) -> Self {
        project.map_or(Self::All, |project| Self::Project(project.to_owned()))
    }

    /// Return the scope's project; none for the whole cluster.
    pub fn project(&self) -> Option<&str> {
        match self {
            Self::All => None,
            Self::Project(project) => Some(project),
        }
    }

    /// Whether the object with this qualified name is within the scope.
    pub fn contains(&self, qualified: &str) -> bool {
        self.project().is_none_or(|project| QualifiedName::parse(qualified).project == project)
    }

    /// Return the qualified form of a name in a request. Whatever the text, the result is within
    /// the scope.
    pub fn qualify(&self, name: &str) -> String {
        match self.project() {
            // Names in the project `default` have no prefix, so a name that contains the separator
            // would refer to another project. Prefix it, so that it matches nothing.
            Some(DEFAULT) if name.contains(SEPARATOR) => format!("{DEFAULT}{SEPARATOR}{name}"),
            Some(project) => QualifiedName { project, name }.to_string(),
            None => name.to_owned(),
        }
    }

    /// Return a qualified name in machine-readable form: local within its project, otherwise
    /// unchanged.
    pub fn name<'a>(&self, qualified: &'a str) -> &'a str {
        let QualifiedName { project, name } = QualifiedName::parse(qualified);
        if self.project() == Some(project) { name } else { qualified }
    }

    /// Return a qualified name for display: `web` within its project, and otherwise `vision/web`.
    pub fn show(&self, qualified: &str) -> String {
        QualifiedName::parse(qualified).seen_from(self.project().unwrap_or(DEFAULT))
    }

    /// Return the name of a workload that holds resources on a node. For a workload outside the
    /// scope, name only its project.
    pub fn holder(&self, qualified: &str) -> String {
        if self.contains(qualified) {
            self.name(qualified).to_owned()
        } else {
            format!("project {}", QualifiedName::parse(qualified).project)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_escapes_the_scope_of_a_project() {
        let names = ["web", "", "blue..web", "default..web", "..web", ".web", "blue.", "a..b..c"];
        for scope in ["default", "red"].map(|project| Scope::new(Some(project))) {
            for name in names {
                let qualified = scope.qualify(name);
                assert!(scope.contains(&qualified), "{qualified}");
                assert_eq!(scope.name(&qualified), name);
            }
            assert!(!scope.contains("blue..web"));
        }
    }

    #[test]
    fn names_are_formatted_for_the_scope_of_the_request() {
        let red = Scope::new(Some("red"));
        let all = Scope::All;
        for (scope, qualified, name, shown, holder) in [
            (&red, "red..web.0", "web.0", "web.0", "web.0"),
            (&red, "blue..web", "blue..web", "blue/web", "project blue"),
            (&red, "web", "web", "default/web", "project default"),
            (&all, "red..web", "red..web", "red/web", "red..web"),
            (&all, "web", "web", "web", "web"),
        ] {
            assert_eq!(scope.name(qualified), name);
            assert_eq!(scope.show(qualified), shown);
            assert_eq!(scope.holder(qualified), holder);
        }
    }
}
