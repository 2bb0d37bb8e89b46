//! An empty crate in place of `chrono-tz`.
//!
//! openraft's `display-more` depends on that crate, but names none of its items. Building it would compile a regex engine
//! and generate the world's time zones. If a later version does use it, the build fails: then delete this crate.
