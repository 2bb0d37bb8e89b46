//! Commands that the core suggests, as data: a verb, its subject, and its project.
//!
//! A suggested command always names its project, even `default`. It therefore means the same
//! whichever project the user has selected, and in a list of all projects.

mod explanation;
mod piece;
mod verbs;

pub use explanation::Explanation;
pub use piece::Advice;
pub use verbs::AdviceVerb;
