//! Options of a run: one JSON document with a tag `kind`.

mod commits;
pub mod fields;
mod load;
mod one_or_more;
mod placement;
mod swarm;
#[cfg(test)]
mod tests;
mod watches;

pub use commits::{CommitLoad, InFlightOptions, PaceOptions};
pub use load::Options;
pub use one_or_more::OneOrMore;
pub use placement::PlacementOptions;
pub use swarm::{Identities, Phase, SwarmOptions};
pub use watches::{ChangeOptions, WatchOptions};
