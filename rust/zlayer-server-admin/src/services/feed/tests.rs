//! The table has only the watched services, and no reader mistakes a gap in it for a removal.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::pin::pin;

use futures_util::FutureExt;

use super::super::feed_reader::Shown;
use super::super::table::{Item, ServiceSummary};
use super::*;

const ALL: &[&str] = &["db", "red..web", "web"];
const LEADER: LeaderId = LeaderId { term: 1, node: 1 };

impl Declared for &[&str] {
    fn existing_services(&self, selection: &ServiceSelection) -> Vec<Arc<str>> {
        self.iter().copied().filter(|name| selection.contains(name)).map(Arc::from).collect()
    }
}

/// Refresh the feed as the leader does. Each existing service has three items.
fn refresh(feed: &ServiceFeed, declared: &[&str], changed: &[&str]) {
    let (selected, unchecked) = feed.start_refresh(LEADER, &declared);
    let item =
        Item::Service(ServiceSummary { version: 1, wanted: 2, ready: 2, phase: "done".into() });
    let names = unchecked.into_iter().chain(changed.iter().copied().map(Arc::from));
    let services = names.map(|name| {
        let fences = (0..3).filter(|_| declared.contains(&&*name));
        let items =
            selected.contains(&name).then(|| fences.map(|fence| (fence, item.clone())).collect());
        (name, items)
    });
    feed.apply_leader_refresh(LEADER, Instant::now(), services.collect(), true);
}

fn reader(names: &[&str], shown: Shown) -> FeedReader {
    FeedReader::new(ServiceSelection::named(names.iter().copied()), shown, TablePosition::default())
}

/// Read the next page, and return the numbers of items that are set and removed.
fn read(feed: &ServiceFeed, reader: &mut FeedReader, declared: &[&str]) -> Option<(usize, usize)> {
    let changes = feed.read(reader, &declared, 100)?.changes;
    let set = changes.iter().filter(|change| change.item.is_some()).count();
    Some((set, changes.len() - set))
}

fn kept(feed: &ServiceFeed) -> Vec<String> {
    feed.inner().table.services().iter().map(ToString::to_string).collect()
}

/// Make the feed of a leader that has these services.
fn leading(names: &[&str]) -> ServiceFeed {
    let feed = ServiceFeed::default();
    feed.select(&ServiceSelection::named(names.iter().copied()));
    refresh(&feed, ALL, ALL);
    feed
}

fn copy(leader: &ServiceFeed, follower: &ServiceFeed, copied: &mut CopyProgress, limit: usize) {
    let mut reader =
        FeedReader::new(ServiceSelection::default(), Shown::Everything, copied.position);
    follower.follow(copied, leader.read(&mut reader, &ALL, limit).unwrap());
}

#[test]
fn a_service_is_kept_while_it_is_watched_and_a_late_reader_sees_no_removal() {
    let feed = leading(&[]);
    let start = Instant::now();
    let mut web = reader(&["web", "unknown"], Shown::Selected);
    let project = ServiceSelection::within(Some("red".into()));
    let mut red = FeedReader::new(project, Shown::Selected, TablePosition::default());
    assert_eq!((read(&feed, &mut web, ALL), read(&feed, &mut red, ALL)), (None, None));
    refresh(&feed, ALL, &["db"]);
    assert_eq!(kept(&feed), ["red..web", "web"]);
    assert_eq!(read(&feed, &mut red, ALL), Some((3, 0)));
    for period in 0..4 {
        feed.tick(start + RETENTION * period);
        assert_eq!(read(&feed, &mut web, ALL), Some((if period == 0 { 3 } else { 0 }, 0)));
    }
    assert_eq!(kept(&feed), ["web"]);
    assert_eq!(read(&feed, &mut red, ALL), None);
    refresh(&feed, ALL, &[]);
    assert_eq!(read(&feed, &mut red, ALL), Some((3, 0)));
    refresh(&feed, &[], &["web"]);
    assert_eq!(read(&feed, &mut web, &[]), Some((0, 3)));
}

#[test]
fn a_follower_hides_partial_services_and_gaps_in_a_new_leaders_table() {
    let follower = ServiceFeed::default();
    let mut copied = CopyProgress::default();
    let mut web = reader(&["web"], Shown::Selected);
    for leader in [leading(&["db"]), leading(&[])] {
        copy(&leader, &follower, &mut copied, 100);
        assert_eq!(read(&follower, &mut web, ALL), None);
        leader.select(&follower.selected());
        refresh(&leader, ALL, &[]);
        copy(&leader, &follower, &mut copied, 2);
        assert_eq!(read(&follower, &mut web, ALL), None);
        copy(&leader, &follower, &mut copied, 2);
        assert_eq!(read(&follower, &mut web, ALL), Some((3, 0)));
    }
}

#[test]
fn a_new_watch_waits_for_the_next_refresh_and_all_of_its_changes() {
    let leader = leading(&["web"]);
    let follower = ServiceFeed::default();
    let mut copied = CopyProgress::default();
    let growth = leader.growth();
    copy(&leader, &follower, &mut copied, 100);
    let earlier = Instant::now() - Duration::from_millis(1);
    let mut refreshed = pin!(leader.refreshed(LEADER));
    assert_eq!(refreshed.as_mut().now_or_never(), None);
    assert!(growth.has_changed().unwrap(), "the leader is woken");
    leader.apply_leader_refresh(LEADER, earlier, Vec::new(), true);
    assert_eq!(refreshed.as_mut().now_or_never(), None);
    refresh(&leader, &[], &["web"]);
    let end = refreshed.now_or_never().flatten().unwrap();
    assert_eq!(leader.reach(end).now_or_never(), Some(()));
    for _ in 0..2 {
        assert_eq!(follower.reach(end).now_or_never(), None);
        copy(&leader, &follower, &mut copied, 2);
    }
    assert_eq!(follower.reach(end).now_or_never(), Some(()));
}

#[test]
fn a_new_watch_does_not_wait_for_the_reports_that_a_new_leader_lacks() {
    let leader = ServiceFeed::default();
    let mut refreshed = pin!(leader.refreshed(LEADER));
    assert_eq!(refreshed.as_mut().now_or_never(), None);
    leader.apply_leader_refresh(LEADER, Instant::now(), Vec::new(), false);
    assert_eq!(refreshed.now_or_never(), Some(None));
}

#[test]
fn a_new_leader_rechecks_and_keeps_the_services_it_copied() {
    let follower = ServiceFeed::default();
    copy(&leading(&["db", "web"]), &follower, &mut CopyProgress::default(), 100);
    refresh(&follower, &["red..web", "web"], &[]);
    assert_eq!(kept(&follower), ["web"]);
    assert!(follower.selected().contains("web"));
}

#[test]
fn a_follower_names_changed_services_without_copying_their_replicas() {
    let leader = leading(&[]);
    let follower = ServiceFeed::default();
    let mut copied = CopyProgress::default();
    let mut names = reader(&[], Shown::Names);
    for changed in [&[][..], &["web"], &["db", "web"], &[]] {
        refresh(&leader, ALL, changed);
        copy(&leader, &follower, &mut copied, 100);
        let page = follower.read(&mut names, &ALL, 100).unwrap();
        assert!(page.changes.iter().map(|change| &*change.service.0).eq(changed.iter().copied()));
    }
    assert!(kept(&leader).is_empty() && kept(&follower).is_empty());
}
