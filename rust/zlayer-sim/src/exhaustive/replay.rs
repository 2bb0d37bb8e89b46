//! Runs a single history.

use super::breach::{Breach, Checked, require};
use super::shape::Shape;
use super::step::{History, Step};
use super::world::World;

/// Maximum number of repairs after a history. Each kind of repair is needed at most twice.
pub(super) const REPAIRS_MAX: usize = 10;
/// The breach of a cluster that needs more than [`REPAIRS_MAX`] repairs.
pub(super) const ENDLESS_REPAIRS: &str = "the cluster needs repairs without end";

/// Run one history and the operator's repairs, and return the trace.
///
/// # Errors
/// Returns the trace up to a breach, or up to a step that is not possible.
pub fn replay(shape: Shape, history: &History) -> Result<String, String> {
    let mut world = World::new(shape).map_err(|breach| breach.0)?;
    world.trace = Some(String::new());
    world.log(World::describe);
    let result = world.run(history);
    let trace = world.trace.unwrap_or_default();
    match result {
        Ok(()) => Ok(format!("{trace}  => every promise holds")),
        Err(breach) => Err(format!("{trace}  => {breach}")),
    }
}

impl World {
    /// Take the steps of a history, and then the operator's repairs.
    pub(super) fn run(&mut self, history: &History) -> Checked {
        for step in &history.0 {
            require(self.allows(*step), format_args!("the step {step} is not possible here"))?;
            self.step_and_check(*step)?;
        }
        self.recover()
    }

    /// Take a step. If the cluster comes to rest, also check the promises about a cluster at rest.
    pub(super) fn step_and_check(&mut self, step: Step) -> Checked {
        self.take_step(step)?;
        if self.is_at_rest { self.check_rest() } else { Ok(()) }
    }

    /// Wait until the cluster is at rest, then apply the operator's repairs one by one, waiting
    /// again after each.
    pub(super) fn recover(&mut self) -> Checked {
        for _ in 0..REPAIRS_MAX {
            while !self.is_at_rest {
                self.step_and_check(Step::Wait)?;
            }
            let Some(repair) = self.next_repair() else { return Ok(()) };
            self.take_step(repair)?;
        }
        Err(Breach(ENDLESS_REPAIRS.to_owned()))
    }
}
