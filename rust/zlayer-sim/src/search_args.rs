//! Parser of the arguments that follow `--exhaustive`.

use std::ops::RangeInclusive;

use zlayer_sim::{History, Shape};

use crate::args::parse_seeds;

/// Maximum number of actions and faults in a history. Each additional step takes about thirty times
/// the time and the memory.
const DEPTH_MAX: u32 = 4;

/// Parsed arguments.
pub(crate) struct SearchArgs {
    pub(crate) shapes: Vec<Shape>,
    pub(crate) depth: u32,
    /// Seeds of the random histories that are run instead of the search.
    pub(crate) seeds: Option<RangeInclusive<u64>>,
    pub(crate) replay: Option<History>,
}

impl SearchArgs {
    pub(crate) fn read(mut words: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut args = Self { shapes: Shape::all().collect(), depth: 2, seeds: None, replay: None };
        while let Some(option) = words.next() {
            let value = words.next().ok_or_else(|| format!("{option} needs a value"));
            match option.as_str() {
                "--shapes" => args.shapes = select(&value?)?,
                "--replay" => args.replay = Some(value?.parse()?),
                "--seeds" => {
                    args.seeds = Some(parse_seeds(&value?).map_err(|error| error.to_string())?);
                }
                "--depth" => {
                    let depth = value?.parse().ok().filter(|depth| (1..=DEPTH_MAX).contains(depth));
                    args.depth = depth.ok_or(format!("--depth takes 1 to {DEPTH_MAX}"))?;
                }
                _ => return Err(format!("--exhaustive has no option {option}")),
            }
        }
        if args.replay.is_some() && args.shapes.len() > 1 {
            return Err("--replay needs one shape, such as --shapes volume/1on2".to_owned());
        }
        Ok(args)
    }
}

/// Return the shapes selected by a comma-separated list of kinds, sizes or full names.
fn select(list: &str) -> Result<Vec<Shape>, String> {
    let matches = |shape: &Shape, word: &str| {
        let name = shape.to_string();
        name == word || name.split('/').any(|part| part == word)
    };
    if let Some(word) =
        list.split(',').find(|word| !Shape::all().any(|shape| matches(&shape, word)))
    {
        let names: Vec<String> = Shape::all().map(|shape| shape.to_string()).collect();
        return Err(format!("there is no shape {word:?}; the shapes are {}", names.join(", ")));
    }
    Ok(Shape::all().filter(|shape| list.split(',').any(|word| matches(shape, word))).collect())
}
