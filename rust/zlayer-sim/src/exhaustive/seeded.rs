//! Random histories that are too long for the exhaustive search.

use std::ops::RangeInclusive;

use super::breach::{Breach, Checked};
use super::findings::Findings;
use super::shape::Shape;
use super::step::{History, Step};
use super::world::World;
use crate::rng::{SimRng, Stream};

/// Number of actions and faults in a random history.
const LENGTHS: RangeInclusive<u64> = 3..=6;
/// Maximum number of waits after an action or a fault. This is enough for most changes to finish.
const WAITS_MAX: u64 = 16;

impl Findings {
    /// For each seed, run one random sequence of steps against `shape`, a kind of service with its
    /// numbers of replicas and nodes. A sequence that violates a checked guarantee is shortened
    /// before it is recorded.
    pub fn sample(&mut self, shape: Shape, seeds: RangeInclusive<u64>) {
        let start = match World::new(shape) {
            Ok(world) => world,
            Err(breach) => return self.record(breach, shape, History::default()),
        };
        for seed in seeds {
            // Mix the shape into the seed, so that shapes with the same steps get different
            // histories.
            let mix = |mixed: u64, byte: u8| mixed.wrapping_mul(31).wrapping_add(byte.into());
            let mut rng = SimRng::new(shape.to_string().bytes().fold(seed, mix), Stream::Faults);
            let mut history = History::default();
            if let Err(breach) = run_random(start.clone(), &mut rng, &mut history) {
                shorten(&start, &mut history, &breach);
                self.record(breach, shape, history);
            }
        }
    }
}

/// Take random steps and record them in `history`; then let the cluster recover.
fn run_random(mut world: World, rng: &mut SimRng, history: &mut History) -> Checked {
    for _ in 0..rng.between(*LENGTHS.start(), *LENGTHS.end()) {
        // Steps on a machine are more numerous, and would crowd out the others in a uniform draw.
        let is_on_machine = rng.once_in(2);
        let is_candidate = |step: &Step| matches!(step, Step::On(..)) == is_on_machine;
        let candidates: Vec<Step> = world.steps().filter(is_candidate).collect();
        let Some(&step) = candidates.get(rng.below(candidates.len() as u64) as usize) else {
            continue;
        };
        let waits = std::iter::repeat_n(Step::Wait, rng.skewed(1, WAITS_MAX + 1) as usize - 1);
        for step in [step].into_iter().chain(waits) {
            history.0.push(step);
            world.step_and_check(step)?;
            if world.is_at_rest {
                break;
            }
        }
    }
    world.recover()
}

/// Remove every step without which the history still ends in the same breach.
fn shorten(start: &World, history: &mut History, breach: &Breach) {
    let mut position = history.0.len();
    while position > 0 {
        position -= 1;
        let mut shorter = history.clone();
        shorter.0.remove(position);
        if start.clone().run(&shorter).as_ref() == Err(breach) {
            *history = shorter;
            position = history.0.len();
        }
    }
}
