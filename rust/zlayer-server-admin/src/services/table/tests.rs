//! Every reader ends up with the table's content, however it pages.

use super::*;

/// A reader's copy of the table.
#[derive(Default)]
struct Reader {
    position: TablePosition,
    items: BTreeMap<ItemKey, Arc<Item>>,
    resets: usize,
}

impl Reader {
    /// Read a page; return whether there is more.
    fn read(&mut self, table: &ServiceTable, limit: usize) -> bool {
        let page = table.read(self.position, |_| true, limit);
        assert!(page.changes.len() <= limit);
        if page.reset {
            self.items.clear();
            self.resets += 1;
        }
        for ItemChange { service: Qualified(service), fence, item } in page.changes {
            match item {
                Some(item) => self.items.insert((service, fence), item),
                None => self.items.remove(&(service, fence)),
            };
        }
        self.position = page.position;
        page.more
    }
}

fn replica(slot: u32, state: &str) -> Item {
    Item::Replica(ReplicaSummary {
        slot,
        version: 1,
        node_id: 1_000,
        node_name: "a".into(),
        state: state.into(),
        restarts: 0,
        detail: String::new(),
        ports: BTreeMap::new(),
        address: String::new(),
        is_endpoint: false,
        stop_cause: None,
    })
}

/// A service with replicas in these states, with fences from `first` on.
fn service(first: u64, states: &[&str]) -> ServiceItems {
    let summary = ServiceSummary { version: 1, wanted: 2, ready: 0, phase: "done".into() };
    let replicas = (first..).zip(0..).zip(states);
    let replicas = replicas.map(|((fence, slot), state)| (fence, replica(slot, state)));
    replicas.chain([(0, Item::Service(summary))]).collect()
}

fn present_items(table: &ServiceTable) -> BTreeMap<ItemKey, Arc<Item>> {
    let items = table.items.iter();
    items.filter_map(|(key, (_, item))| Some((key.clone(), item.clone()?))).collect()
}

#[test]
fn a_reader_gets_everything_once_and_then_what_has_changed() {
    let mut table = ServiceTable::default();
    let mut reader = Reader::default();
    let web: Arc<str> = "web".into();
    table.set_service(&web, service(5, &["starting", "starting"]));
    while reader.read(&table, 2) {}
    assert_eq!((reader.items.len(), reader.resets), (3, 1));
    table.set_service(&web, service(5, &["starting", "healthy"]));
    let page = table.read(reader.position, |_| true, 9);
    let changed: Vec<u64> = page.changes.iter().map(|change| change.fence).collect();
    assert_eq!((changed, page.reset, page.more), (vec![6], false, false));
    assert!(table.read(reader.position, |(name, _)| &**name == "db", 9).changes.is_empty());
    table.set_service(&web, ServiceItems::new());
    while reader.read(&table, 1) {}
    assert_eq!((reader.items.len(), reader.resets), (0, 1));
    assert!(table.services().is_empty());
}

#[test]
fn a_reader_that_missed_removals_is_reset_and_a_slow_reader_still_finishes() {
    let mut table = ServiceTable::default();
    let mut away = Reader::default();
    let mut slow = Reader::default();
    let web: Arc<str> = "web".into();
    table.set_service(&web, service(1, &["healthy"; 50]));
    while away.read(&table, 100) {}
    assert!(slow.read(&table, 10));
    for round in 1..=(REMOVED_MAX as u64 / 50 + 1) {
        table.set_service(&web, service(round * 50 + 1, &["healthy"; 50]));
        // A new reader is not reset by removals from before it started.
        let mut beginner = Reader::default();
        while beginner.read(&table, 20) {}
        assert_eq!((beginner.items, beginner.resets), (present_items(&table), 1));
    }
    for reader in [&mut away, &mut slow] {
        while reader.read(&table, 20) {}
        assert_eq!((&reader.items, reader.resets), (&present_items(&table), 2));
    }
    assert!(table.items.len() <= 51 + REMOVED_MAX);
}

#[test]
fn a_position_in_another_table_resets_the_reader() {
    let mut reader = Reader::default();
    let mut table = ServiceTable::default();
    table.set_service(&"web".into(), service(1, &["healthy"]));
    while reader.read(&table, 9) {}
    let mut other = ServiceTable::default();
    other.set_service(&"db".into(), service(1, &["healthy"]));
    while reader.read(&other, 9) {}
    assert_eq!(reader.items, present_items(&other));
}
