//! A cache of the node classes that match each demand.

use std::collections::BTreeMap;

use zlayer_core::node::container_support::ContainerDemand;
use zlayer_core::resources::{Demand, NodeTraits};

use super::class::Class;

/// Maximum number of cached filters. A fleet's services share few selectors.
const FILTERS_MAX: usize = 1_024;

/// The parts of a demand that determine which classes match.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct FilterKey {
    attached: String,
    os: String,
    arch: String,
    selector: String,
    traits: NodeTraits,
    over: String,
    feature_level: u32,
    container: ContainerDemand,
}

/// Classes that a demand may be placed in, each with its zone.
#[derive(Debug, Clone, Default)]
pub(super) struct Filter {
    /// The index of each matching class, with the index of its zone.
    pub(super) classes: Vec<(u32, u32)>,
    zones: BTreeMap<String, u32>,
    classes_checked: usize,
}

impl Filter {
    /// How many zones there are.
    pub(super) fn zones(&self) -> usize {
        self.zones.len()
    }

    /// Index of a zone, if one of the classes lies in it.
    pub(super) fn zone(&self, name: &str) -> Option<usize> {
        self.zones.get(name).map(|zone| *zone as usize)
    }

    fn add_new_classes(&mut self, classes: &[Class], demand: &Demand) {
        for (index, class) in classes.iter().enumerate().skip(self.classes_checked) {
            if class.key.lacks(demand).is_some() {
                continue;
            }
            let name = class.key.zone(&demand.over);
            let zone = self.zones.get(name).copied().unwrap_or_else(|| {
                let zone = self.zones.len() as u32;
                self.zones.insert(name.to_owned(), zone);
                zone
            });
            self.classes.push((index as u32, zone));
        }
        self.classes_checked = classes.len();
    }
}

/// The cached filters.
#[derive(Debug, Clone, Default)]
pub(super) struct Filters(BTreeMap<FilterKey, Filter>);

impl Filters {
    /// Return the filter for a demand. Classes are only ever added, so cached results stay valid.
    pub(super) fn get(&mut self, classes: &[Class], demand: &Demand) -> &Filter {
        let key = FilterKey {
            attached: demand.attached.clone(),
            os: demand.os.clone(),
            arch: demand.arch.clone(),
            selector: demand.selector.to_string(),
            traits: demand.traits.clone(),
            over: demand.over.clone(),
            feature_level: demand.feature_level,
            container: demand.container.clone(),
        };
        if self.0.len() >= FILTERS_MAX && !self.0.contains_key(&key) {
            self.0.clear();
        }
        let filter = self.0.entry(key).or_default();
        filter.add_new_classes(classes, demand);
        filter
    }
}
