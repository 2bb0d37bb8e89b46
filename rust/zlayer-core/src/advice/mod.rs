//! Commands that the core suggests, as data: a verb, its subject, and its project.
//!
//! The words of a piece of advice name its project, even `default`. So they mean the same to every reader, whichever project
//! that reader has chosen, and in a list of all projects.

mod explanation;
mod piece;
mod verbs;

pub use explanation::Explanation;
pub use piece::Advice;
pub use verbs::AdviceVerb;
