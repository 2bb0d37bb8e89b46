//! Tests that no short history causes an avoidable outage. `make release-check` searches deeper.

use std::ops::RangeInclusive;

use zlayer_sim::{Findings, Shape};

/// The shapes with two replicas on two nodes that are searched first.
const MAIN_PAIRS: [&str; 4] = ["start-first/2on2", "stop-first/2on2", "held/2on2", "pausable/2on2"];

fn search(shapes: impl Iterator<Item = Shape>, depth: u32) {
    let mut findings = Findings::default();
    let fewest_states = shapes.map(|shape| findings.search(shape, depth)).min();
    assert!(findings.is_clean(), "{findings}");
    assert!(
        fewest_states > Some(8_usize.pow(depth)),
        "a search ended after {fewest_states:?} states"
    );
}

fn sample(seeds: RangeInclusive<u64>) {
    let mut findings = Findings::default();
    Shape::all().for_each(|shape| findings.sample(shape, seeds.clone()));
    assert!(findings.is_clean(), "{findings}");
}

fn shapes_named(names: &[&str]) -> impl Iterator<Item = Shape> {
    Shape::all().filter(|shape| names.contains(&shape.to_string().as_str()))
}

/// Return the shapes with these numbers of replicas and nodes.
fn shapes_of_sizes(sizes: &[&str]) -> impl Iterator<Item = Shape> {
    Shape::all().filter(|shape| sizes.iter().any(|size| shape.to_string().ends_with(size)))
}

#[test]
fn no_two_steps_break_a_promise() {
    search(shapes_of_sizes(&["1on1", "1on2"]).chain(shapes_named(&MAIN_PAIRS)), 2);
}

#[test]
fn no_random_history_breaks_a_promise() {
    sample(1..=20);
}

#[test]
fn no_two_steps_break_a_promise_in_a_wider_search() {
    search(
        shapes_of_sizes(&["2on1", "1on3"]).chain(shapes_named(&[
            "max-per-node/2on3",
            "stop-first/2on3",
            "parallel/3on2",
        ])),
        2,
    );
}

#[test]
fn no_two_steps_break_a_promise_to_two_replicas_in_a_wider_search() {
    let is_new = |shape: &Shape| !MAIN_PAIRS.contains(&shape.to_string().as_str());
    search(shapes_of_sizes(&["2on2"]).filter(is_new), 2);
}

#[test]
fn no_three_steps_break_a_promise_in_a_wider_search() {
    search(shapes_named(&["start-first/1on1", "port/1on1", "singleton-volume/1on1"]), 3);
}

#[test]
fn no_random_history_breaks_a_promise_in_a_wider_search() {
    sample(21..=50);
}
