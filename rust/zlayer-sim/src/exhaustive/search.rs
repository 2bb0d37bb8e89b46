//! The breadth-first search, and the replay of one history.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use super::breach::{Breach, Checked};
use super::shape::Shape;
use super::step::{History, Step};
use super::world::World;

/// What searches have found. It prints the shortest history of each kind of breach.
#[derive(Debug, Default)]
pub struct Findings {
    states: usize,
    breaches: BTreeMap<Breach, Vec<(Shape, History)>>,
}

impl Findings {
    /// Search all histories of a shape with up to `depth` actions and faults; return the number of different states.
    pub fn search(&mut self, shape: Shape, depth: u32) -> usize {
        let (mut seen, mut frontier) = (Seen::default(), Vec::new());
        match World::new(shape) {
            Ok(world) => {
                seen.runs.insert(world.fingerprint(), 0);
                frontier.push(Path { world, history: History::default() });
            }
            Err(breach) => self.record(breach, shape, History::default()),
        }
        for level in 1..=depth {
            for start in std::mem::take(&mut frontier) {
                for step in start.world.steps() {
                    let mut path = start.clone();
                    let result = if level < depth {
                        path.run(step, &mut seen, |path| frontier.push(path.clone())).map(drop)
                    } else {
                        path.finish(step, &mut seen)
                    };
                    if let Err(breach) = result {
                        self.record(breach, shape, path.history);
                    }
                }
            }
        }
        self.states += seen.runs.len();
        seen.runs.len()
    }

    /// Whether every promise has held.
    pub fn is_clean(&self) -> bool {
        self.breaches.is_empty()
    }

    fn record(&mut self, breach: Breach, shape: Shape, history: History) {
        let examples = self.breaches.entry(breach).or_default();
        match examples.iter_mut().find(|(known, _)| *known == shape) {
            Some((_, known)) if history.length() < known.length() => *known = history,
            Some(_) => {}
            None => examples.push((shape, history)),
        }
        examples.sort_by_key(|(_, history)| history.length());
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (breach, examples) in &self.breaches {
            let Some(((shape, history), others)) = examples.split_first() else { continue };
            writeln!(f, "\nBREACH: {breach}")?;
            writeln!(f, "  zlayer-sim --exhaustive --shapes {shape} --replay {history}")?;
            writeln!(f, "{}", replay(*shape, history).unwrap_or_else(|trace| trace))?;
            for (shape, history) in others {
                writeln!(f, "  also --shapes {shape} --replay {history}")?;
            }
        }
        write!(f, "{} states, {} kinds of breach", self.states, self.breaches.len())
    }
}

/// The states that were reached.
#[derive(Default)]
struct Seen {
    /// The number of the run that reached each first, by fingerprint.
    runs: HashMap<u64, u32>,
    last_run: u32,
}

/// A world, and how it came about.
#[derive(Clone)]
struct Path {
    world: World,
    history: History,
}

impl Path {
    /// Take a step, then wait and visit each new state. Return true at rest, and false at a state that an earlier run has followed.
    fn run(
        &mut self,
        mut step: Step,
        seen: &mut Seen,
        mut visit: impl FnMut(&Self),
    ) -> Checked<bool> {
        seen.last_run += 1;
        loop {
            self.history.0.push(step);
            self.world.take(step)?;
            let fingerprint = self.world.fingerprint();
            match seen.runs.get(&fingerprint) {
                // A cluster that goes round in a circle is judged like one at rest.
                Some(run) if *run == seen.last_run => {
                    return self.world.check_rest().map(|()| true);
                }
                Some(_) => return Ok(false),
                None => seen.runs.insert(fingerprint, seen.last_run),
            };
            if self.world.is_at_rest {
                self.world.check_rest()?;
                visit(self);
                return Ok(true);
            }
            visit(self);
            step = Step::Wait;
        }
    }

    /// Take the last step of a history, and then end all faults, cordons, drains and holds.
    fn finish(&mut self, mut step: Step, seen: &mut Seen) -> Checked {
        while self.run(step, seen, |_| ())?
            && let Some(repair) = self.world.repair()
        {
            step = repair;
        }
        Ok(())
    }
}

/// Run one history, end its faults, and return the trace.
///
/// # Errors
/// The trace up to a breach, or up to a step that is not possible.
pub fn replay(shape: Shape, history: &History) -> Result<String, String> {
    let mut world = World::new(shape).map_err(|breach| breach.0)?;
    world.trace = Some(String::new());
    world.note(World::describe);
    let mut path = Path { world, history: History::default() };
    let result = history.0.iter().try_for_each(|step| {
        if path.world.allows(*step) {
            path.world.take(*step)
        } else {
            Err(Breach(format!("the step {step} is not possible here")))
        }
    });
    let result = result.and_then(|()| path.finish(Step::Wait, &mut Seen::default()));
    let trace = path.world.trace.unwrap_or_default();
    match result {
        Ok(()) => Ok(format!("{trace}  => every promise holds")),
        Err(breach) => Err(format!("{trace}  => {breach}")),
    }
}
