//! Positions within the chunks of a map.

/// The position of an entry, or of the gap before it. The end of the map is index 0 of the chunk after the last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub(crate) chunk: usize,
    pub(crate) index: usize,
}

impl Position {
    pub(crate) const START: Self = Self { chunk: 0, index: 0 };
}
