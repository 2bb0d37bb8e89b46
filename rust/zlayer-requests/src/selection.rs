//! A selection of services to watch.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zlayer_core::project::{is_qualified, project_of};

/// Maximum number of names in a union of selections, so that it fits into a message between
/// servers. A larger union selects everything.
const UNION_NAMES_MAX: usize = 20_000;

/// A set of services, which need not exist. The default is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ServiceSelection {
    /// Every service of the cluster.
    pub all: bool,
    /// Every service of these projects.
    pub projects: BTreeSet<String>,
    /// The services with these qualified names.
    pub names: BTreeSet<Arc<str>>,
}

impl ServiceSelection {
    /// Select the services of a project, or of the cluster.
    pub fn within(project: Option<String>) -> Self {
        Self { all: project.is_none(), projects: project.into_iter().collect(), ..Self::default() }
    }

    /// Select services by their qualified names. An invalid name selects nothing.
    pub fn named(names: impl IntoIterator<Item = impl Into<Arc<str>>>) -> Self {
        let names = names.into_iter().map(Into::into).filter(|name: &Arc<str>| is_qualified(name));
        Self { names: names.collect(), ..Self::default() }
    }

    /// Whether the service with this qualified name is selected.
    pub fn contains(&self, name: &str) -> bool {
        self.all || self.names.contains(name) || self.projects.contains(project_of(name))
    }

    /// Whether this selection includes all services of another.
    pub fn covers(&self, other: &Self) -> bool {
        self.all
            || !other.all
                && other.projects.is_subset(&self.projects)
                && other.names.iter().all(|name| self.contains(name))
    }

    /// Add the services of another selection.
    pub fn add(&mut self, other: &Self) {
        self.projects.extend(other.projects.iter().cloned());
        self.names.extend(other.names.iter().cloned());
        if self.all || other.all || self.names.len() > UNION_NAMES_MAX {
            *self = Self::within(None);
        }
    }
}
