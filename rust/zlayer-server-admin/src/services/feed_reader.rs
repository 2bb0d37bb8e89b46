//! A reader of the table of watched services.
//!
//! The table has a service only while it is watched. A reader therefore never gets a page that
//! makes a service look absent while the control state has it. It waits instead, and keeps the
//! endpoints that it knows.

use std::sync::Arc;

use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_raft::StateView;
use zlayer_requests::{ServiceSelection, TablePosition};

use super::table::{ItemKey, NOTICE, ServiceTable, TablePage};

/// Knows which services exist. Jobs do not count as services here.
pub trait Declared {
    /// Return the names of the existing services in a selection.
    fn existing_services(&self, selection: &ServiceSelection) -> Vec<Arc<str>>;
}

impl Declared for Arc<StateView> {
    fn existing_services(&self, selection: &ServiceSelection) -> Vec<Arc<str>> {
        self.with_state(|state| {
            selected(state, selection).map(|service| service.name.as_str().into()).collect()
        })
    }
}

/// Return the services of a selection. A service that is selected twice is returned twice.
pub(crate) fn selected<'a>(
    state: &'a State,
    selection: &'a ServiceSelection,
) -> impl Iterator<Item = &'a Arc<ServiceRecord>> {
    let all = state.services_after("").take_while(move |_| selection.all);
    let in_projects =
        selection.projects.iter().flat_map(move |project| state.services_in(project, ""));
    let named = selection.names.iter().filter_map(move |name| state.service(name));
    all.chain(in_projects).chain(named).filter(|service| service.job.is_none())
}

/// What a reader's pages contain.
#[derive(Debug, Clone, Copy)]
pub enum Shown {
    /// The items of its own selection.
    Selected,
    /// The whole table, including the services of other readers and the notices.
    Everything,
    /// The names of all services that change.
    Names,
}

/// A reader's selection and position.
#[derive(Debug)]
pub struct FeedReader {
    pub(crate) selection: ServiceSelection,
    /// The period of the feed in which the reader last renewed its selection.
    pub(super) period: Option<u64>,
    shown: Shown,
    position: TablePosition,
    /// The services that the next full listing waits for. Services that are declared later do not
    /// prolong the wait.
    awaited: Option<Vec<Arc<str>>>,
}

impl FeedReader {
    /// Create a reader that continues after `position`.
    pub fn new(selection: ServiceSelection, shown: Shown, position: TablePosition) -> Self {
        Self { selection, period: None, shown, position, awaited: None }
    }

    /// Change the selection of a reader of [`Shown::Everything`].
    pub(crate) fn select(&mut self, selection: ServiceSelection) {
        self.selection = selection;
        self.period = None;
        self.awaited = None;
    }

    /// Read the next page; `None` while it would omit a selected service, or remove one that
    /// exists.
    pub(super) fn read(
        &mut self,
        table: &ServiceTable,
        declared: &impl Declared,
        limit: usize,
    ) -> Option<TablePage> {
        let selection = &self.selection;
        if table.is_reset(self.position) {
            let awaited = self.awaited.get_or_insert_with(|| declared.existing_services(selection));
            if is_any_missing(table, declared, awaited.iter()) {
                return None;
            }
            self.awaited = None;
        }
        let is_selected = |name: &str, fence: u64| fence != NOTICE && selection.contains(name);
        let page = match self.shown {
            Shown::Selected => {
                table.read(self.position, |key: &ItemKey| is_selected(&key.0, key.1), limit)
            }
            Shown::Everything => table.read(self.position, |_| true, limit),
            Shown::Names => table.read_names(self.position),
        };
        let selected_changes =
            page.changes.iter().filter(|change| is_selected(&change.service, change.fence));
        if is_any_missing(table, declared, selected_changes.map(|change| &change.service.0)) {
            return None;
        }
        self.position = page.position;
        Some(page)
    }
}

/// Whether any of these services exists but is missing from the table.
fn is_any_missing<'a>(
    table: &ServiceTable,
    declared: &impl Declared,
    names: impl Iterator<Item = &'a Arc<str>>,
) -> bool {
    let missing = ServiceSelection::named(names.filter(|name| !table.has(name)).cloned());
    !missing.names.is_empty() && !declared.existing_services(&missing).is_empty()
}
