//! A listing of values at one revision, which can be read in parts while the state changes.

use std::ops::Bound;
use std::sync::Arc;

use super::control_state::State;
use super::shared_map::SharedMap;
use crate::record::ValueRecord;

/// The values whose keys begin with a prefix, as they were at one revision.
///
/// The map is shared with the state, so a listing takes no memory of its own.
#[derive(Debug)]
pub struct ValueListing {
    records: SharedMap<String, Arc<ValueRecord>>,
    revision: u64,
    prefix: String,
    /// The lowest key that may still be returned; `None` once the listing is finished.
    from: Option<String>,
}

impl ValueListing {
    /// Begin a listing of the state's current values.
    pub fn new(state: &State, prefix: &str) -> Self {
        Self {
            records: state.values.records.clone(),
            revision: state.applied_index(),
            prefix: prefix.to_owned(),
            from: Some(prefix.to_owned()),
        }
    }

    /// Return the revision of the listed state.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Return whether the last part has been taken.
    pub fn is_finished(&self) -> bool {
        self.from.is_none()
    }

    /// Return the records that have not been taken yet, in the order of their keys.
    pub fn remaining(&self) -> impl Iterator<Item = &Arc<ValueRecord>> {
        let ranges =
            self.from.iter().map(|from| self.records.range_from(Bound::Included(from.as_str())));
        let records = ranges.flatten().map(|(_, record)| record);
        records.take_while(|record| record.key.starts_with(&self.prefix))
    }

    /// Take the next part: the records up to the first for which `convert` returns `None`, because
    /// the part is full.
    pub fn take_part<T>(
        &mut self,
        mut convert: impl FnMut(&Arc<ValueRecord>) -> Option<T>,
    ) -> Vec<T> {
        let mut part = Vec::new();
        let next =
            self.remaining().find(|record| convert(record).map(|item| part.push(item)).is_none());
        self.from = next.map(|record| record.key.clone());
        part
    }
}
