//! Projects: each has its own services, jobs and secrets, and limits on what they may do.
//!
//! The control state keeps all of them under qualified names ([`QualifiedName`]).
//! [`ProjectRecord::admit`] applies a project's rules to a declaration, and [`check_grants`] limits
//! the grants of its tokens and replicas.

mod admission;
mod member;
mod record;

pub use crate::names::qualified::{
    DEFAULT, PROJECT_RULE, QualifiedName, SEPARATOR, is_project_name, is_qualified, local_name,
    project_of, qualify, sibling,
};
pub use admission::check_grants;
pub use member::Member;
pub use record::{Defaults, ProjectRecord, Quota};
pub(crate) use record::{PROJECT_UIDS_LEVEL, StoredProject};
