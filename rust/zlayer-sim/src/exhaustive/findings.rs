//! The breaches that searches have found.

use std::collections::BTreeMap;
use std::fmt;

use super::breach::Breach;
use super::replay::replay;
use super::shape::Shape;
use super::step::History;

/// The breaches found so far. `Display` prints the shortest history for each kind of breach.
#[derive(Debug, Default)]
pub struct Findings {
    /// For each kind of breach, the shortest history of each shape that has it. The shortest of all
    /// comes first.
    breaches: BTreeMap<Breach, Vec<(Shape, History)>>,
}

impl Findings {
    /// Whether every promise has held.
    pub fn is_clean(&self) -> bool {
        self.breaches.is_empty()
    }

    pub(super) fn record(&mut self, breach: Breach, shape: Shape, history: History) {
        let examples = self.breaches.entry(breach).or_default();
        match examples.iter_mut().find(|(recorded, _)| *recorded == shape) {
            Some((_, recorded)) if history.length() < recorded.length() => *recorded = history,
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
        write!(f, "{} kinds of breach", self.breaches.len())
    }
}
