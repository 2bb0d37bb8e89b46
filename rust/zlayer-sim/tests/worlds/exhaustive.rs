//! Every short history keeps the promises about stopping. `make release-check` searches deeper.

use zlayer_sim::{Findings, Shape, replay};

fn search(shapes: impl Iterator<Item = Shape>, depth: u32) {
    let mut findings = Findings::default();
    let fewest = shapes.map(|shape| findings.search(shape, depth)).min();
    assert!(findings.is_clean(), "{findings}");
    assert!(fewest > Some(8_usize.pow(depth)), "a search ended after {fewest:?} states");
}

#[test]
fn no_two_steps_break_a_promise() {
    search(Shape::all(), 2);
}

#[test]
fn no_three_steps_break_a_promise_on_one_node() {
    let names = ["start-first/1on1", "port/1on1", "singleton-volume/1on1"];
    search(Shape::all().filter(|shape| names.contains(&shape.to_string().as_str())), 3);
}

#[test]
fn after_an_election_freed_room_goes_to_the_slot_that_freed_it() -> Result<(), String> {
    let shape = Shape::all().find(|shape| shape.to_string() == "max-per-node/3on3");
    let history = "secret,wait,wait,wait,off:b,wait,wait,new-leader".parse()?;
    replay(shape.ok_or("no shape")?, &history).map(drop)
}

#[test]
fn a_replay_shows_the_entries_and_refuses_a_step_that_is_not_possible() -> Result<(), String> {
    let shape = Shape::all().next().ok_or("no shape")?;
    let trace = replay(shape, &"good,wait,cut:a".parse()?)?;
    assert!(trace.contains("entry: v2 rolling; start slot 0 v2 on a"), "{trace}");
    assert!(trace.contains(" heal\n"), "{trace}");
    let refused = replay(shape, &"cut:b".parse()?);
    assert!(refused.is_err_and(|trace| trace.ends_with("the step cut:b is not possible here")));
    Ok(())
}
