//! Tests of servers of two versions in one cluster: a rolling upgrade under writes, a downgrade,
//! and the point after which a downgrade is refused.

use serde_json::{Value, json as document};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::{MAX, MIN_RUNNING};
use zlayer_core::record::Value as Bytes;
use zlayer_core::state::EventsQuery;
use zlayer_requests::{AdminRequest, TokensQuery};
use zlayer_server::ServerNode;

use crate::fleet::{Fleet, json, until};

/// The highest feature level of the previous version.
const OLD: u32 = MAX - 1;

/// Replaces a server's process by one of another version, while others take writes.
pub(crate) fn replace(fleet: &mut Fleet, at: usize, feature_level_max: u32) {
    fleet.kill(at);
    write(fleet);
    fleet.options[at].feature_level_max = feature_level_max;
    fleet.start(at);
    write(fleet);
    until("the others know what it speaks", || {
        fleet.up().all(|other| levels(fleet, other)["servers"][at]["max"] == feature_level_max)
    });
}

/// Writes a value under a new key.
fn write(fleet: &mut Fleet) {
    let key = format!("key-{:04}", fleet.next_number());
    let put = Command::Put { key, value: Bytes(vec![1]), if_revision: None };
    assert!(matches!(fleet.propose(&put), Outcome::Written { .. }));
}

pub(crate) fn levels(fleet: &Fleet, at: usize) -> Value {
    fleet.status(at)["feature_level"].clone()
}

/// Returns a server's visible state, once it has applied every acknowledged write.
fn contents(fleet: &mut Fleet, at: usize) -> Value {
    until("a barrier", || fleet.admin_request(at, AdminRequest::Barrier {}).is_ok());
    let server = fleet.server(at);
    let (values, events) =
        (server.values_json("", "", 10_000), server.events_json(&EventsQuery::all()));
    let items = |page: &[u8]| json(page)["items"].clone();
    document!([items(&values), items(&events), items(&server.tokens_json(&TokensQuery::default()))])
}

fn assert_equal_states(fleet: &mut Fleet) {
    let first = contents(fleet, 0);
    assert_ne!(first[0], document!([]));
    for at in 1..3 {
        assert_eq!(contents(fleet, at), first, "server {}", at + 1);
    }
}

#[test]
fn a_rolling_upgrade_under_writes_can_be_reversed_while_the_level_is_held() {
    let mut fleet = Fleet::new(3);
    for at in 0..3 {
        fleet.kill(at);
        fleet.options[at].feature_level_max = OLD;
        fleet.start(at);
    }
    let mut fleet = fleet.form();
    until("the version before is at its level", || levels(&fleet, 0)["level"] == OLD);
    fleet.token();
    assert_eq!(fleet.propose(&Command::HoldFeatureLevel { held: true }), Outcome::Done);
    for at in 0..3 {
        replace(&mut fleet, at, MAX);
    }
    assert_equal_states(&mut fleet);
    // Every server supports the next level, but can still be downgraded while the level is held.
    replace(&mut fleet, 1, OLD);
    assert_equal_states(&mut fleet);
    for at in 0..3 {
        assert_eq!(
            (&levels(&fleet, at)["level"], &levels(&fleet, at)["held"]),
            (&OLD.into(), &true.into())
        );
    }
    replace(&mut fleet, 1, MAX);
    assert_eq!(fleet.propose(&Command::HoldFeatureLevel { held: false }), Outcome::Done);
    until("the level rises everywhere", || (0..3).all(|at| levels(&fleet, at)["level"] == MAX));
    write(&mut fleet);
    assert_equal_states(&mut fleet);
    // Now the previous version refuses to start. Its error names the feature level, and it changes
    // no data.
    fleet.kill(2);
    fleet.options[2].feature_level_max = OLD;
    let error = ServerNode::start(&fleet.options[2]).err().map(|error| error.to_string());
    let error = error.unwrap_or_default();
    assert!(error.contains(&format!("feature level {MAX}")), "{error}");
    fleet.options[2].feature_level_max = MAX;
    fleet.start(2);
    assert_equal_states(&mut fleet);
}

#[test]
fn the_level_rises_automatically_once_the_last_server_is_upgraded() {
    let mut fleet = Fleet::new(3);
    fleet.kill(2);
    fleet.options[2].feature_level_max = OLD;
    fleet.start(2);
    let mut fleet = fleet.form();
    write(&mut fleet);
    until("all have announced what they speak", || {
        levels(&fleet, 0)["servers"].as_array().is_some_and(|servers| {
            servers.iter().map(|server| server["max"].clone()).eq([MAX, MAX, OLD].map(Value::from))
        })
    });
    until("the level is what all speak", || levels(&fleet, 0)["level"] == OLD);
    replace(&mut fleet, 2, MAX);
    until("the level rises everywhere", || (0..3).all(|at| levels(&fleet, at)["level"] == MAX));
}

#[test]
fn held_data_of_an_earlier_level_is_migrated_although_a_server_stays_down() {
    let mut fleet = Fleet::new(3);
    for at in 0..3 {
        fleet.kill(at);
        fleet.options[at].feature_level_max = MIN_RUNNING - 1;
        fleet.start(at);
    }
    let members = (0..3).map(|at| fleet.member(at)).collect();
    assert_eq!(fleet.admin_request(0, AdminRequest::Form { members }), Ok(Outcome::Done));
    let has_old_level = |at| fleet.metric(at, "feature_level") == u64::from(MIN_RUNNING - 1);
    until("the earlier level", || fleet.up().all(has_old_level));
    // These servers do not serve and show no leader, so write to their logs.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let hold = |at| fleet.server(at).log().propose(Command::HoldFeatureLevel { held: true });
    until("the hold", || fleet.up().any(|at| runtime.block_on(hold(at)) == Ok(Outcome::Done)));
    (0..3).for_each(|at| fleet.kill(at));
    for options in &mut fleet.options[..3] {
        options.feature_level_max = MAX;
    }
    (0..2).for_each(|at| fleet.start(at));
    write(&mut fleet);
    let migrated = levels(&fleet, fleet.leader());
    assert_eq!((&migrated["level"], &migrated["held"]), (&MIN_RUNNING.into(), &true.into()));
    assert_eq!(fleet.propose(&Command::HoldFeatureLevel { held: false }), Outcome::Done);
    fleet.start(2);
    until("the level rises everywhere", || (0..3).all(|at| levels(&fleet, at)["level"] == MAX));
    assert_equal_states(&mut fleet);
}
