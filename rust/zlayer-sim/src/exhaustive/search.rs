//! The breadth-first search through all histories of a given length.

use std::collections::HashSet;

use super::breach::{Breach, Checked};
use super::findings::Findings;
use super::replay::{ENDLESS_REPAIRS, REPAIRS_MAX};
use super::shape::Shape;
use super::step::{History, Step};
use super::world::World;

impl Findings {
    /// Search all histories of a shape with up to `depth` actions and faults; return the number of
    /// different states.
    pub fn search(&mut self, shape: Shape, depth: u32) -> usize {
        let mut seen = HashSet::new();
        let mut frontier = Vec::new();
        match World::new(shape) {
            Ok(world) => {
                seen.insert(world.fingerprint());
                frontier.push(Path { world, history: History::default() });
            }
            Err(breach) => self.record(breach, shape, History::default()),
        }
        for level in 1..=depth {
            for start in std::mem::take(&mut frontier) {
                for step in start.world.steps() {
                    let mut path = start.clone();
                    let result = if level < depth {
                        path.follow(step, &mut seen, |path| frontier.push(path.clone())).map(drop)
                    } else {
                        path.finish(step, &mut seen)
                    };
                    if let Err(breach) = result {
                        self.record(breach, shape, path.history);
                    }
                }
            }
        }
        seen.len()
    }
}

/// A world, and the history that led to it.
#[derive(Clone)]
struct Path {
    world: World,
    history: History,
}

impl Path {
    /// Extend this path by `step`, then keep letting time pass, and call `visit` for each new
    /// state. Return true if the cluster comes to rest, and false on reaching a state that is in
    /// `seen`.
    fn follow(
        &mut self,
        mut step: Step,
        seen: &mut HashSet<u64>,
        mut visit: impl FnMut(&Self),
    ) -> Checked<bool> {
        loop {
            self.history.0.push(step);
            self.world.take_step(step)?;
            // A cluster at rest is checked even in a known state, because the fingerprint leaves
            // out the planner's state.
            if self.world.is_at_rest {
                self.world.check_rest()?;
            }
            if !seen.insert(self.world.fingerprint()) {
                return Ok(false);
            }
            visit(self);
            if self.world.is_at_rest {
                return Ok(true);
            }
            step = Step::Wait;
        }
    }

    /// Take the last step of a history, and then the operator's repairs.
    fn finish(&mut self, mut step: Step, seen: &mut HashSet<u64>) -> Checked {
        for _ in 0..REPAIRS_MAX {
            if !self.follow(step, seen, |_| ())? {
                return Ok(());
            }
            let Some(repair) = self.world.next_repair() else { return Ok(()) };
            step = repair;
        }
        Err(Breach(ENDLESS_REPAIRS.to_owned()))
    }
}
