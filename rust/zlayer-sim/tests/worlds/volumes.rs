//! Volumes through lost disks, moves and restores: every invariant holds, and every planted bug is detected.

use zlayer_sim::{VolumeBug, VolumeSummary, VolumeWorld};

#[test]
fn no_slot_runs_on_other_data_and_no_last_copy_is_deleted() {
    let run = |seed| VolumeWorld::new(seed).run().unwrap_or_else(|failure| panic!("{failure}"));
    let all: Vec<_> = (1..=400).map(run).collect();
    let figures: [fn(&VolumeSummary) -> u64; 5] = [
        |one| one.switched,
        |one| one.cut,
        |one| one.adopted,
        |one| one.restores,
        |one| one.refused,
    ];
    for figure in figures {
        assert!(all.iter().map(figure).sum::<u64>() > 100);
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
