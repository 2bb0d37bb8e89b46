//! Limits an admin request to a project.
//!
//! The server that the caller talks to narrows the request and localizes the response. Between
//! servers, both have qualified names in every release, so it does not matter which release the
//! leader runs.

use zlayer_core::access::scope::Scope;
use zlayer_core::command::Refusal;
use zlayer_core::names::qualified::qualify;

use crate::answers::names::Localizer;

/// What happens to a request whose caller is within a project.
pub enum InProject<'a> {
    /// The request is about the whole cluster.
    Rejected,
    /// Neither the request nor its response names a service or job.
    Unchanged,
    /// The request is narrowed to the project, and its response is localized.
    Narrowed(Narrowing<'a>, Localizer),
}

/// The fields of a request that limit it to a project.
pub enum Narrowing<'a> {
    /// The name of a service, job or application.
    Name(&'a mut String),
    /// An optional filter by project.
    Filter(&'a mut Option<String>),
    /// The name after which a page starts, and the filter by project.
    Page(&'a mut String, &'a mut Option<String>),
    /// Several names, and the filter by project that applies if there are none.
    Names(&'a mut Vec<String>, &'a mut Option<String>),
    /// The request has no such field. Localizing the response removes the items of other projects.
    ResponseOnly,
}

impl InProject<'_> {
    /// Narrow the request to a project, and return the function that localizes its response.
    ///
    /// # Errors
    /// The request is about the whole cluster.
    pub fn apply(self, project: &str) -> Result<Localizer, Refusal> {
        match self {
            Self::Rejected => {
                let why = format!("this request is about the whole cluster, not about {project}");
                Err(Refusal::Invalid { field: "project".into(), why })
            }
            Self::Unchanged => Ok(|_, _| true),
            Self::Narrowed(narrowing, localizer) => {
                narrowing.apply(project);
                Ok(localizer)
            }
        }
    }
}

impl Narrowing<'_> {
    fn apply(self, project: &str) {
        let scope = Scope::new(Some(project));
        match self {
            Self::Name(name) => *name = scope.qualify(name),
            Self::Filter(filter) => *filter = Some(project.to_owned()),
            Self::Page(after, filter) => {
                *after = qualify(project, after);
                *filter = Some(project.to_owned());
            }
            Self::Names(names, filter) => {
                for name in names {
                    *name = scope.qualify(name);
                }
                *filter = Some(project.to_owned());
            }
            Self::ResponseOnly => {}
        }
    }
}
