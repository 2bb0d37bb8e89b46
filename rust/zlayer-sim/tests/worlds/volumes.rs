//! Tests of volumes through lost disks, moves and restores: every invariant holds, and every
//! planted bug is detected.

use zlayer_sim::{VolumeBug, VolumeSummary, VolumeWorld};

#[test]
fn no_slot_runs_on_other_data_and_no_last_copy_is_deleted() {
    let run = |seed| VolumeWorld::new(seed).run().unwrap_or_else(|failure| panic!("{failure}"));
    let summaries: Vec<_> = (1..=400).map(run).collect();
    let metrics: [fn(&VolumeSummary) -> u64; 5] = [
        |summary| summary.switched,
        |summary| summary.cut,
        |summary| summary.adopted,
        |summary| summary.restores,
        |summary| summary.refused,
    ];
    for metric in metrics {
        assert!(summaries.iter().map(metric).sum::<u64>() > 100);
    }
}

#[test]
fn every_planted_bug_of_volumes_is_detected() {
    for (bug, invariant) in [
        (VolumeBug::FoundIgnored, "own_data"),
        (VolumeBug::MadeForgotten, "progress"),
        (VolumeBug::MissingMade, "own_data"),
        (VolumeBug::SourceUnmarked, "own_data"),
        (VolumeBug::RefusalIgnored, "last_copy"),
        (VolumeBug::HoldTakenAgain, "own_data"),
        (VolumeBug::PruneForced, "removal"),
    ] {
        let worlds = (1..=1_000).map(|seed| VolumeWorld::new(seed).with_bug(bug).run());
        let mut failures = worlds.filter_map(Result::err);
        assert!(failures.any(|failure| failure.invariant == invariant), "{bug:?} was not seen");
    }
}
