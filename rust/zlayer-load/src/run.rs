//! Running the load that the options name.

use crate::error::LoadError;
use crate::options::{Options, Phase};
use crate::runtime::{runtime, to_json};
use crate::{machine_limits, placement, swarm};

/// Runs the load that the options' `kind` names until it is done. Blocks.
///
/// # Errors
/// [`LoadError`]: an option is wrong, a limit of the machine is too low, or a worker could not enrol, connect or beat.
pub fn run(options_json: &[u8]) -> Result<Vec<u8>, LoadError> {
    let options = Options::from_json(options_json)?;
    let (connections, threads) = match &options {
        // The in-turn phase takes the sessions over, a few at a time.
        Options::EnrollAndRun(swarm) if swarm.phase == Phase::Both => {
            (swarm.workers + swarm::HANDED_OVER_AT_ONCE, swarm.threads)
        }
        Options::EnrollAndRun(swarm) => (swarm.workers, swarm.threads),
        // One more for the writer.
        Options::Watches(watches) => (watches.swarm.workers + 1, watches.swarm.threads),
        Options::Placement(options) => return to_json(&placement::measure(options)),
    };
    machine_limits::allow_connections(connections)?;
    runtime(threads)?.block_on(async {
        match options {
            Options::EnrollAndRun(swarm) => to_json(&swarm::enroll_and_run(*swarm).await?),
            Options::Placement(options) => to_json(&placement::measure(&options)),
            Options::Watches(watches) => to_json(&swarm::watch(watches).await?),
        }
    })
}
