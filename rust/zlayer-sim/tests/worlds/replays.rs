//! Single histories of the exhaustive search, which are too long for these tests to find.

use zlayer_sim::{Shape, replay};

/// Run one history, and return its trace.
fn run(shape: &str, history: &str) -> Result<String, String> {
    let found = Shape::all().find(|known| known.to_string() == shape);
    let shape = found.ok_or_else(|| format!("there is no shape {shape}"))?;
    replay(shape, &history.parse()?)
}

/// Check a history. If it has a restart, also check it with a new secret instead, as far as its
/// steps are still possible then.
#[track_caller]
fn assert_holds(shape: &str, history: &str) -> String {
    let steps = history.split(',').map(|step| if step == "restart" { "secret" } else { step });
    let with_secret = steps.collect::<Vec<_>>().join(",");
    if with_secret != history
        && let Err(trace) = run(shape, &with_secret)
    {
        assert!(trace.ends_with("is not possible here"), "{shape}, {with_secret}:\n{trace}");
    }
    run(shape, history).unwrap_or_else(|trace| panic!("{shape}, {history}:\n{trace}"))
}

#[test]
fn a_rollback_gets_its_memory_back_although_a_rival_waits_for_it() {
    assert_holds("crowded-volume/1on1", "job,small-crashing");
    assert_holds("crowded-volume/1on1", "second-service,small-crashing");
}

#[test]
fn scaling_down_waits_while_the_remaining_replica_crashes() {
    for history in ["crash-loop:a,wait,wait,scale:1", "crash-loop:a,scale:1"] {
        let trace = assert_holds("volume/2on1", history);
        let (during_fault, _) = trace.split_once(" heal\n").unwrap_or((&trace, ""));
        assert!(!during_fault.contains("ScaleDown"), "{trace}");
    }
}

#[test]
fn a_rollback_to_a_version_broken_by_a_migration_causes_no_outage() {
    assert_holds("start-first/1on1", "migrating,wait,wait,rollback");
    assert_holds("start-first/3on1", &format!("migrating,{}rollback", "wait,".repeat(12)));
}

#[test]
fn a_moved_singleton_gets_as_long_to_start_as_the_first_one() {
    assert_holds("slow-singleton/1on2", "keep-serving:a");
}

#[test]
fn a_database_is_back_after_a_reboot_under_a_cordon() {
    assert_holds("volume/1on1", "cordon:a,shut-down:a");
}

#[test]
fn a_replica_on_a_stalled_node_is_not_stopped() {
    assert_holds("volume/1on1", "stall:a,wait,restart");
}

#[test]
fn the_successor_of_a_serving_replica_is_not_placed_on_a_stalled_node() {
    assert_holds("singleton/1on2", "stall:b,wait,keep-serving:a");
    let trace = assert_holds("singleton/1on2", "stall:b,wait,cordon:a,restart");
    assert!(trace.contains("start slot 0 v2 on a"), "{trace}");
}

#[test]
fn a_new_version_does_not_pass_its_trial_while_its_worker_restarts() {
    assert_holds("start-first/1on1", "flaky,wait,restart:a");
}

#[test]
fn a_rival_does_not_take_the_memory_of_a_replica_whose_node_reboots() {
    assert_holds("crowded/1on1", "second-service,shut-down:a");
}

#[test]
fn the_last_replica_of_a_per_node_service_stays_while_another_node_reboots() {
    assert_holds("per-node-stop-first/2on2", "shut-down:a,good");
}

#[test]
fn a_drain_that_waits_keeps_a_pinned_replica_and_not_its_untried_successor() {
    assert_holds("pinned/1on1", "flaky,wait,keep-serving:a");
}

#[test]
fn a_slot_stays_on_its_cordoned_node_if_a_rollback_would_fit_nowhere_else() {
    assert_holds("crowded-stop-first/3on3", "cordon:a,small-crashing");
}

#[test]
fn a_rollback_does_not_fail_while_it_waits_for_a_stalled_worker() {
    assert_holds("max-per-node/2on2", "crashing,wait,wait,stall:a");
}

#[test]
fn a_drain_that_waits_does_not_stop_the_replica_that_a_rollback_has_just_started() {
    for (shape, history) in [
        ("parallel/2on1", "flaky,wait,drain:a,shut-down:a"),
        ("tight-stop-first/1on2", "crashing,wait,wait,off:a,wait,wait,keep-serving:b"),
    ] {
        let trace = assert_holds(shape, history);
        let (while_drained, _) = trace.split_once(" reopen\n").unwrap_or((&trace, ""));
        let last_state = while_drained.lines().rfind(|line| line.contains("status:"));
        assert!(last_state.is_some_and(|line| line.contains("v1 Healthy")), "{trace}");
    }
}

#[test]
fn a_slot_of_a_held_update_starts_again_on_its_cordoned_node() {
    assert_holds("port/2on2", "good,wait,wait,wait,wait,crash-loop:a,cordon:a");
}

#[test]
fn a_slot_with_a_volume_keeps_its_reservation_on_a_lost_node() {
    assert_holds("crowded-volume/1on3", "second-service,slow,wait,wait,wait,off:a");
}

#[test]
fn a_further_update_keeps_the_steadier_replica_of_a_slot() {
    assert_holds("per-node/1on1", "migrating,wait,wait,wait,rollback,wait,restart");
}

#[test]
fn after_an_election_freed_capacity_goes_to_the_slot_that_freed_it() {
    assert_holds("max-per-node/3on3", "restart,wait,wait,wait,off:b,wait,wait,new-leader");
}

#[test]
fn a_new_version_does_not_pass_its_trial_on_a_node_that_is_out_of_contact() {
    assert_holds("parallel/3on2", "flaky,wait,wait,wait,cut:b");
    assert_holds("parallel/3on2", "flaky,wait,wait,wait,restart:a");
}

#[test]
fn a_rollback_replaces_untried_replicas_before_steady_ones() {
    assert_holds("parallel/3on2", "restart,wait,wait,wait,flaky");
}

#[test]
fn an_update_that_interrupts_a_return_to_the_proven_version_can_roll_back() {
    assert_holds("port/1on1", "restart,wait,wait,wait,shut-down:a,rollback,flaky");
}

#[test]
fn no_update_stops_the_only_replica_that_fits_of_several() {
    let trace = assert_holds("port/1on1", "migrating,wait,wait,wait,scale:3,crashing");
    assert!(!trace.contains("stop #2"), "{trace}");
}

#[test]
fn a_volume_stays_on_its_node_if_a_rival_takes_the_room_on_the_target() {
    let trace = assert_holds("crowded-volume/1on2", "move-to:b,job");
    assert!(trace.contains("volume: Release"), "{trace}");
}

#[test]
fn a_drain_that_waits_keeps_a_replica_that_starts_again_after_a_power_cut() {
    for shape in ["singleton/1on1", "pinned/1on1"] {
        let trace = assert_holds(shape, "keep-serving:a,off:a");
        assert!(!trace.contains("(Drain)"), "{trace}");
    }
}

#[test]
fn a_replay_shows_the_entries_and_refuses_a_step_that_is_not_possible() {
    let trace = assert_holds("start-first/1on1", "good,wait,cut:a");
    assert!(trace.contains("entry: web v2; start slot 0 v2 on a"), "{trace}");
    assert!(trace.contains(" heal\n"), "{trace}");
    let refused = run("start-first/1on1", "cut:b");
    assert!(refused.is_err_and(|trace| trace.ends_with("the step cut:b is not possible here")));
}

#[test]
fn a_change_in_a_network_waits_until_the_client_can_follow() {
    for (shape, history) in [
        ("network/1on2", "cut:b,good"),
        ("network/1on2", "good,wait,cut:b"),
        ("network/1on3", "block:b,cordon:c,drain:a"),
        ("network-stop-first/1on2", "block:b,good"),
    ] {
        let trace = assert_holds(shape, history);
        let (during_fault, later) = trace.split_once(" heal\n").unwrap_or((&trace, ""));
        assert!(!during_fault.contains("stop #") && later.contains("stop #"), "{trace}");
    }
}

#[test]
fn a_slot_that_a_stalled_worker_has_missed_starts_on_its_cordoned_node() {
    assert_holds("stop-first/2on2", "stall:a,cut:b,wait,wait,cordon:b,cordon:a");
}

#[test]
fn a_stop_waits_for_a_client_whose_daemon_hangs_after_it_has_loaded_the_successor() {
    for (shape, history) in [
        ("network/1on2", "good,wait,stall:b"),
        ("network/1on3", "drain:a,wait,stall:c"),
        ("network/2on2", "stall:b,scale:1"),
    ] {
        let trace = assert_holds(shape, history);
        assert!(trace.contains("withdraw #"), "{trace}");
    }
}

#[test]
fn a_replica_that_stops_first_waits_for_the_tunnel_to_a_node_outside_its_network() {
    let trace = assert_holds("network-stop-first/1on3", "cordon:c,block:b,keep-serving:a");
    let (during_fault, later) = trace.split_once(" heal\n").unwrap_or((&trace, ""));
    assert!(!during_fault.contains("stop #") && later.contains("v1 on b"), "{trace}");
}

#[test]
fn a_replica_that_stops_first_goes_to_a_node_whose_tunnel_works() {
    for history in ["block:b,keep-serving:a", "block:b,drain:a", "block:b,cordon:a,good"] {
        let trace = assert_holds("network-stop-first/1on3", history);
        let (during_fault, _) = trace.split_once(" heal\n").unwrap_or((&trace, ""));
        assert!(during_fault.contains(" on c") && !during_fault.contains(" on b"), "{trace}");
    }
}

#[test]
fn one_of_several_replicas_that_stop_first_avoids_a_node_that_has_failed_its_test() {
    assert_holds("network-stop-first/2on2", "restart,block:a");
}

#[test]
fn a_further_update_keeps_a_steady_replica_on_a_drained_node_and_not_its_untried_successor() {
    assert_holds("start-first/1on3", "cordon:a,flaky,drain:a,wait,flaky");
}

#[test]
fn a_further_update_counts_the_untried_replica_of_the_interrupted_one_as_down() {
    for version in ["crashing", "good"] {
        assert_holds("stop-first/3on2", &format!("flaky,wait,drain:b,wait,wait,{version}"));
    }
}

#[test]
fn a_further_update_keeps_two_untried_replicas_of_a_slot_until_one_is_steady_or_fails() {
    assert_holds("network/2on3", "migrating,cut:b,wait,wait,wait,wait,wait,wait,crashing");
}

#[test]
fn a_reboot_is_no_part_of_a_crash_loop() {
    for history in [
        "crash-loop:a,wait,off:a,heal,wait,wait,drain:a",
        "off:a,heal,wait,wait,off:a,heal,wait,wait,drain:a",
    ] {
        let trace = assert_holds("port/1on1", history);
        assert!(!trace.contains("(Drain)"), "{trace}");
    }
}

/// Return the last state of a trace before the operator's first repair.
fn state_before_repairs(trace: &str) -> &str {
    let is_repair = |line: &&str| line.ends_with("  heal") || line.ends_with("  reopen");
    let lines = trace.lines().take_while(|line| !is_repair(line));
    lines.filter(|line| line.contains("status:")).last().unwrap_or_default()
}

#[test]
fn only_a_plain_drain_gives_up_a_replica_that_keeps_exiting() {
    for (drain, stays) in [("drain", false), ("keep-serving", true)] {
        let trace = assert_holds("port/1on1", &format!("{drain}:a,crash-loop:a"));
        assert_eq!(state_before_repairs(&trace).contains("slot 0"), stays, "{trace}");
    }
}

#[test]
fn a_brief_failure_does_not_end_a_replica_that_a_drain_waits_for() {
    for fault in ["exit", "end", "unhealthy"] {
        let trace = assert_holds("fragile/1on1", &format!("drain:a,{fault}:a"));
        assert!(!trace.contains("(Drain)"), "{trace}");
    }
}

#[test]
fn a_full_quota_does_not_let_a_drain_stop_a_replica_without_a_place() {
    assert_holds("quota/1on1", "keep-serving:a");
    assert_holds("quota/2on2", "cordon:b,drain:a");
}

#[test]
fn a_slot_returns_whatever_labels_and_quotas_now_say() {
    assert_holds("selective-volume/1on1", "relabel:a,export");
    assert_holds("selective-singleton/1on1", "relabel:a,shut-down:a");
    assert_holds("quota-volume/1on1", "lower-quota,export");
}

#[test]
fn a_move_that_fails_returns_and_is_not_tried_there_again() {
    for history in ["break:b,keep-serving:a", "break:b,keep-serving:a,wait,wait,new-leader"] {
        let trace = assert_holds("fragile-singleton/1on2", history);
        assert_eq!(trace.matches("v1 on b").count(), 1, "{trace}");
        assert!(state_before_repairs(&trace).contains("v1 Healthy"), "{trace}");
    }
}

#[test]
fn a_hold_blocks_only_changes_of_version() {
    let held = format!("crashing,{}", "wait,".repeat(6));
    assert_holds("held-stop-first/1on2", &format!("{held}secret"));
    assert_holds("held-stop-first/1on2", &format!("{held}keep-serving:a"));
    assert_holds("held/2on2", "crashing,drain:a");
    assert_holds(
        "held/2on1",
        &format!("good,{}crash-loop:a,wait,wait,wait,end:a", "wait,".repeat(4)),
    );
}

#[test]
fn a_needed_replica_stops_after_its_dependant_has_the_new_address() {
    for history in ["drain:a", "secret", "good", "drain:a,wait,wait,new-leader"] {
        let trace = assert_holds("needed/1on2", history);
        let restart = trace.find("stop #2");
        assert!(restart.is_some() && restart < trace.find("stop #1"), "{trace}");
    }
}

#[test]
fn no_stop_relies_on_a_replica_whose_worker_is_shutting_down() {
    assert_holds("start-first/1on2", "shut-down:a,wait,heal,drain:b");
    assert_holds("start-first/2on2", "shut-down:a,heal,scale:1");
    assert_holds("port/1on2", "shut-down:a,wait,heal,good");
    assert_holds("port/2on2", "shut-down:a,heal,restart");
}

#[test]
fn a_replica_that_is_out_of_contact_outlasts_an_untried_one() {
    assert_holds("start-first/1on2", "cut:a,flaky,wait,good");
}

#[test]
fn a_slot_that_an_update_has_emptied_counts_against_parallel_until_it_serves() {
    assert_holds("volume/3on1", "restart,export,wait");
    assert_holds("crowded-volume/3on3", "crashing,wait,wait,wait,export,crashing");
    assert_holds("parallel/3on3", "flaky,wait,wait,wait,wait,wait,wait,shut-down:a,wait,wait");
}

#[test]
fn a_cordoned_node_takes_back_a_slot_that_has_no_other_place() {
    assert_holds("stop-first/1on1", "drain:a,reopen,cordon:a,wait,wait");
    assert_holds("stop-first/1on2", "drain:a,wait,wait,unhealthy:b,wait,cordon:b,wait,wait");
}

#[test]
fn a_rollback_is_checked_while_the_current_replica_is_out_of_contact() {
    assert_holds("start-first/1on2", "migrating,wait,wait,wait,cut:a,rollback,wait");
}

#[test]
fn a_move_is_checked_during_and_after_a_rollback() {
    assert_holds("start-first/1on2", "migrating,wait,rollback,wait,drain:a");
    assert_holds("start-first/2on2", "migrating,drain:b,wait,rollback");
    assert_holds("network/2on2", "cut:b,wait,wait,wait,migrating,wait,off:a");
}

#[test]
fn a_version_that_has_only_failed_is_not_tried_in_the_place_of_a_serving_replica() {
    assert_holds("max-per-node/1on2", "crashing,restart:a,new-leader");
    let held = format!("migrating,wait,wait,rollback,{}", "wait,".repeat(6));
    assert_holds("max-per-node/1on2", &format!("{held}resume"));
}

#[test]
fn a_volume_moves_only_to_a_node_with_room_for_a_rollback() {
    let trace = assert_holds("crowded-volume/1on2", "small-crashing,move-to:b,job");
    assert!(!trace.contains("Switch"), "{trace}");
}

#[test]
fn a_slot_that_is_down_keeps_its_capacity_on_a_lost_node() {
    assert_holds("crowded-stop-first/1on1", "restart,second-service,off:a");
    assert_holds("crowded-stop-first/1on1", "slow,second-service,wait,wait,wait,off:a");
    assert_holds("crowded-volume/2on2", "small,second-service,wait,wait,off:a");
}

#[test]
fn a_drain_keeps_the_starting_replicas_of_a_slot_that_an_update_has_emptied() {
    assert_holds("crowded/1on1", "restart,small,drain:a");
    assert_holds("crowded/1on1", "restart,wait,small,drain:a");
    assert_holds("crowded/2on2", "flaky,wait,wait,small-crashing,wait,drain:a");
}

#[test]
fn a_held_rollback_replaces_a_crashing_replica_of_the_failed_version() {
    assert_holds("parallel/2on2", "crashing,unhealthy:a,wait,cut-all");
}

#[test]
fn a_replica_gets_its_full_time_to_start_when_its_lost_node_returns() {
    let trace = assert_holds("start-first/1on1", "good,off:a");
    assert!(!trace.contains("(Failed)"), "{trace}");
}

#[test]
fn no_stop_relies_on_an_untried_replica_during_a_scale_down() {
    assert_holds("stop-first/2on2", "flaky,drain:b,wait,wait,scale:1");
    for request in ["scale:1", "good-single"] {
        assert_holds("start-first/2on2", &format!("flaky,cut:a,wait,wait,{request}"));
    }
}

#[test]
fn a_slot_with_an_untried_replica_counts_against_parallel() {
    assert_holds("max-per-node/2on2", "flaky,drain:a,wait,wait,wait,reopen");
    assert_holds("max-per-node/2on2", "flaky,wait,drain:a,wait,wait,good");
    let second_try = format!("flaky,{}", "wait,".repeat(8));
    assert_holds("stop-first/2on2", &format!("{second_try}cordon:b,wait,rebalance"));
}

#[test]
fn an_update_keeps_both_replicas_of_a_move_until_one_is_steady() {
    assert_holds("port/1on2", "crash-loop:a,wait,drain:a,wait,oversized");
}

#[test]
fn a_drain_and_a_rollback_do_not_wait_for_each_other() {
    assert_holds("tight-stop-first/2on2", "slow,drain:a,wait,wait,wait,scale:1");
    assert_holds("max-per-node/2on2", "crashing,wait,wait,cut:a,wait,wait,drain:b");
}

#[test]
fn no_replica_stops_first_for_room_that_an_exited_replica_is_about_to_free() {
    assert_holds("crowded/2on2", "small,drain:a,small");
    assert_holds("crowded/2on2", "drain:a,small,small");
}

#[test]
fn neither_a_rebalance_nor_a_scale_down_ignores_a_failed_tunnel_test() {
    for request in ["rebalance", "good-single"] {
        assert_holds("network-stop-first/2on2", &format!("restart,block:a,wait,wait,{request}"));
    }
}

#[test]
fn a_stalled_node_does_not_keep_another_slot_down() {
    assert_holds("crowded-volume/2on2", "restart,stall:b,wait,wait,wait,wait,export");
}

#[test]
fn a_slot_returns_to_the_cordoned_node_that_it_left_for_a_failed_version() {
    assert_holds("crowded/2on2", "cordon:b,crash-loop:b,small-crashing");
    assert_holds("crowded/2on2", "restart,cordon:a,small-crashing");
    for step in ["good-single", "new-leader"] {
        let history = format!("small-crashing,wait,wait,wait,wait,{step},cordon:a");
        assert_holds("crowded-stop-first/2on2", &history);
    }
}

#[test]
fn a_slot_finds_its_cordoned_node_although_another_of_its_replicas_was_forgotten_later() {
    assert_holds("max-per-node/1on2", "stall:a,drain:a,wait,wait,cordon:b,unhealthy:b");
    assert_holds("max-per-node/1on3", "cordon:a,drain:b,shut-down:a,drain:c,cut:c");
}

#[test]
fn a_failure_counts_while_slots_that_were_away_catch_up_with_a_rollback() {
    let rolling = "small-crashing,wait,migrating,wait,wait,wait,wait";
    assert_holds("crowded-volume/3on3", &format!("{rolling},cut-all,keep-serving:a"));
}

#[test]
fn a_surplus_replica_keeps_serving_if_the_remaining_one_has_to_stop_for_lack_of_room() {
    let trace = assert_holds("crowded/2on2", "cordon:b,good-single");
    let (while_cordoned, _) = trace.split_once(" reopen\n").unwrap_or((&trace, ""));
    let update = while_cordoned.find("stop #1 (Update)");
    assert!(update.is_some() && update < while_cordoned.find("stop #2 (ScaleDown)"), "{trace}");
}

/// Return the state before the repairs, without the time and the fences.
fn outcome(trace: &str) -> Vec<&str> {
    let words = state_before_repairs(trace).split_whitespace().skip(2);
    words.filter(|word| !word.starts_with('#')).collect()
}

#[test]
fn an_election_in_any_step_of_a_replacement_changes_no_outcome() {
    for (shape, history) in [
        ("start-first/2on1", "good"),
        ("start-first/2on1", "crashing"),
        ("start-first/2on2", "drain:a"),
        ("stop-first/2on1", "good"),
        ("stop-first/2on1", "flaky"),
        ("stop-first/3on2", "drain:a"),
        ("singleton/1on2", "cordon:a,cordon:b,crashing"),
        ("fragile-singleton/1on2", "break:b,keep-serving:a"),
        ("fragile/1on1", "cordon:a,end:a"),
        ("held-stop-first/2on1", "crashing"),
        ("needed/1on2", "drain:a"),
        ("network/1on2", "drain:a"),
        ("volume/1on2", "move-to:b"),
        ("start-first/1on2", "off:a"),
    ] {
        let undisturbed = assert_holds(shape, history);
        for waits in 0..16 {
            let history = format!("{history},{}new-leader", "wait,".repeat(waits));
            let trace = assert_holds(shape, &history);
            assert_eq!(outcome(&trace), outcome(&undisturbed), "{shape}, {history}:\n{trace}");
        }
    }
}

#[test]
fn a_held_update_does_not_block_a_drain_that_needs_the_old_replicas_quota() {
    let held = format!("crashing,{}", "wait,".repeat(12));
    let trace = assert_holds("held-quota/1on2", &format!("{held}drain:a"));
    assert!(trace.contains("v1 on b"), "{trace}");
}

#[test]
fn a_move_does_not_take_the_place_of_a_slot_that_is_down() {
    assert_holds(
        "max-per-node/3on3",
        &format!("restart,{}drain:a,crash-loop:c", "wait,".repeat(8)),
    );
    assert_holds("tight-stop-first/3on3", "keep-serving:c,shut-down:a");
}

#[test]
fn a_failed_successor_makes_way_for_a_return_under_a_lowered_quota() {
    assert_holds("quota/2on3", "flaky,wait,wait,cut:a,lower-quota");
}

#[test]
fn a_failed_replica_is_replaced_while_its_slot_waits_for_a_turn() {
    let stalled = "flaky,wait,wait,stall:b,scale:3,wait,wait,wait,wait";
    assert_holds("pinned/1on2", &format!("{stalled},drain:a,reopen,wait,good"));
    assert_holds("fragile/3on2", "migrating,end:b,stall:a");
}

#[test]
fn no_slot_waits_for_quota_that_a_stalled_worker_holds() {
    assert_holds("quota/3on2", "good,wait,wait,wait,stall:a,wait,wait,wait,wait,crash-loop:b");
}

#[test]
fn a_drain_tries_a_node_again_if_the_successor_can_start_first() {
    assert_holds("start-first/3on2", "off:b,wait,wait,wait,heal,unhealthy:a,drain:b");
}

#[test]
fn a_drain_first_moves_the_slot_whose_update_is_unfinished() {
    let interrupted = format!("restart,{}flaky,{}", "wait,".repeat(5), "wait,".repeat(8));
    assert_holds("held-quota/3on3", &format!("{interrupted}cut-all,drain:a"));
}

#[test]
fn one_exit_lets_no_update_stop_a_replica_whose_successor_has_no_place() {
    let trace = assert_holds("fragile-singleton/1on1", "oversized,exit:a");
    assert!(!trace.contains("stop #1"), "{trace}");
}

#[test]
fn a_wait_for_a_dependant_does_not_fail_a_rollback() {
    assert_holds("needed/1on1", "good,wait,wait,restart,wait,wait,rollback");
}

#[test]
fn a_replica_that_stays_on_its_draining_node_keeps_its_tested_destinations() {
    assert_holds("network-stop-first/1on2", "restart,block:a,wait,wait,keep-serving:b");
}

#[test]
fn a_repaired_slot_returns_to_the_node_that_its_move_has_left() {
    assert_holds("fragile-stop-first/1on2", "end:a,wait,keep-serving:b,wait,cut:a");
    assert_holds("start-first/2on2", "crash-loop:a,wait,wait,wait,drain:b,cut:a");
}

#[test]
fn a_starting_replica_does_not_move_between_draining_nodes() {
    let trace =
        assert_holds("fragile-singleton/1on2", "keep-serving:a,wait,break:a,keep-serving:b");
    assert!(!trace.contains("stop #2"), "{trace}");
}

#[test]
fn a_moved_slot_gives_up_an_untried_version_that_fails() {
    assert_holds("held-stop-first/1on2", "flaky,scale:3,wait,keep-serving:b");
}

#[test]
fn no_rival_takes_the_returning_node_that_a_rollback_needs() {
    let history = format!("small-crashing,second-service,wait,off:a,{}heal", "wait,".repeat(5));
    assert_holds("crowded-stop-first/1on2", &history);
}

#[test]
fn an_update_goes_on_although_a_slot_has_lost_its_way_back() {
    assert_holds("crowded/2on2", "shut-down:a,small,wait,small-crashing");
    assert_holds("crowded-stop-first/2on2", "small,shut-down:a,wait,wait,small-crashing");
}

#[test]
fn a_slot_whose_old_machine_has_broken_does_not_ignore_a_cordon() {
    let trace =
        assert_holds("fragile-stop-first/2on2", "crashing,wait,wait,wait,wait,break:a,cordon:b");
    assert_eq!(state_before_repairs(&trace).matches("Healthy").count(), 1, "{trace}");
}

#[test]
fn a_held_rollback_moves_a_replica_off_a_machine_that_cannot_start_it() {
    assert_holds("fragile-stop-first/2on2", "crashing,wait,wait,wait,wait,break:a,wait,restart:b");
}

#[test]
fn a_stale_replica_is_repaired_in_its_own_version_during_a_pause_or_a_hold() {
    let waits = "wait,".repeat(12);
    for (shape, history) in [
        ("held/2on2", format!("crashing,{waits}secret")),
        ("held-stop-first/2on2", format!("crashing,{waits}secret")),
        ("pausable/2on2", format!("good,pause,{waits}secret")),
        ("pausable-stop-first/3on2", format!("good,wait,pause,{waits}secret")),
    ] {
        let trace = assert_holds(shape, &history);
        let (_, after_secret) = trace.split_once("  secret\n").unwrap_or_default();
        let (repairs, _) = after_secret.split_once("  resume\n").unwrap_or((after_secret, ""));
        assert!(repairs.contains("(Secret)") && repairs.contains("v1 on"), "{trace}");
    }
}

#[test]
fn a_dependant_gets_the_new_address_although_it_is_paused_or_fails_at_first() {
    for history in ["good", "drain:a", "break-dependant,drain:a", "secret,drain:a"] {
        assert_holds("needed-by-paused/1on2", history);
    }
}

#[test]
fn a_download_that_never_answers_is_rolled_back() {
    assert_holds("fragile-singleton/1on2", "cordon:a,unfetchable");
    assert_holds("fragile-singleton/1on1", "unfetchable");
    assert_holds("fragile/2on2", "unfetchable");
}

#[test]
fn a_replica_that_keeps_exiting_does_not_return_to_its_draining_node() {
    let history = format!("crash-loop:a,{}break:b,keep-serving:a", "wait,".repeat(6));
    let trace = assert_holds("fragile/1on2", &history);
    let (during_fault, _) = trace.split_once(" heal\n").unwrap_or((&trace, ""));
    assert!(during_fault.contains("v1 on b") && !during_fault.contains("v1 on a"), "{trace}");
}

#[test]
fn a_lost_node_does_not_finish_a_paused_update() {
    for fault in ["cut:a", "cut:b", "off:b", "cut-all"] {
        assert_holds("pausable/2on2", &format!("good,pause,{}{fault}", "wait,".repeat(8)));
    }
}

#[test]
fn a_repair_follows_the_present_number_of_replicas() {
    assert_holds("port/1on1", "scale:2,secret,scale:1");
}

#[test]
fn a_slow_version_gets_its_time_to_start_in_a_repair_before_its_rollout_has_ended() {
    assert_holds("start-first/1on1", "slow,restart:a,wait,wait,wait,secret,wait,wait,wait,wait");
}

#[test]
fn a_repair_that_has_to_wait_rolls_no_update_back() {
    let history = "migrating,wait,wait,scale:3,wait,wait,off:a,wait,wait,secret";
    let trace = assert_holds("tight-stop-first/1on2", history);
    assert!(!trace.contains("(Rollback)"), "{trace}");
}
