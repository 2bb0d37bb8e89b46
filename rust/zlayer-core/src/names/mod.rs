//! The rules for names and labels, and names that are qualified by a project.

pub(crate) mod hash;
pub mod keys;
pub mod labels;
pub mod qualified;
pub mod work_queues;
