//! Tests of rollbacks without an explicit version.

use zlayer_core::rollout::Phase;
use zlayer_core::service::{Rollback, Run, ServiceRecord, ServiceVerb, Spec, VERSIONS_KEPT};

use super::rig::Rig;

fn web(rig: &Rig) -> &ServiceRecord {
    rig.state.service("web").unwrap()
}

/// Return the command of the only replica.
fn running(rig: &Rig) -> String {
    let [(_, replica)] = web(rig).replicas().collect::<Vec<_>>()[..] else { panic!("not one") };
    let Run::Exec(words) = &web(rig).spec(replica.version).unwrap().run else { panic!() };
    words.concat()
}

/// Carry out one step of a history. A capital letter applies that version, `!` a version that fits
/// on no node, and `?` a version whose need is stopped.
fn carry_out(rig: &mut Rig, word: &str) -> Result<(), String> {
    let mut spec = Spec::new(Run::Exec(vec![word.into()]));
    spec.update.healthy_for_ms = 40;
    spec.update.healthy_within_ms = 400;
    spec.update.max_failures = 0;
    spec.place.cpu_millicores = if word == "!" { 9_000 } else { 0 };
    if word == "?" {
        rig.apply("db", spec.clone());
        rig.request("db", ServiceVerb::Stop)?;
        spec.needs.push("db".into());
    }
    let verb = match (word, word.parse::<u64>()) {
        (_, Ok(to)) => ServiceVerb::RollBack { to: Some(to) },
        ("back", _) => ServiceVerb::RollBack { to: None },
        ("restart", _) => ServiceVerb::Restart,
        _ => ServiceVerb::Apply { replicas: None, spec: Box::new(spec) },
    };
    rig.request("web", verb)
}

fn after(level: u32, words: &str) -> Rig {
    let mut rig = Rig::at_level(level, &[4], 200);
    rig.tick();
    for word in words.split(' ') {
        carry_out(&mut rig, word).unwrap();
        rig.pass(1_000);
    }
    rig
}

#[test]
fn a_rollback_undoes_the_last_change_of_settings_and_no_more() {
    use Rollback::{Keeps, MadeAlready, NoEarlier, OnlyRestarts, Returns, Reverses};
    for (words, rollback, runs) in [
        ("A", NoEarlier, "A"),
        ("A B", Reverses(1), "A"),
        ("A B A", Reverses(2), "B"),
        ("A restart", OnlyRestarts, "A"),
        ("A restart back", NoEarlier, "A"),
        ("A B restart restart", Returns(1), "A"),
        ("A restart B restart", Returns(2), "A"),
        ("A B C back", MadeAlready, "B"),
        ("A B C 2", MadeAlready, "B"),
        ("A B C restart back", MadeAlready, "B"),
        ("A B C 1 3", Reverses(1), "A"),
        ("A B back C restart", Returns(1), "A"),
        ("A B !", MadeAlready, "B"),
        ("A ! restart", OnlyRestarts, "A"),
        ("A ! B restart", Returns(1), "A"),
        ("A B ! B", MadeAlready, "B"),
        ("A B ? back", MadeAlready, "B"),
        ("A B ? 2", MadeAlready, "B"),
        ("A B ?", Keeps(2), "B"),
        ("A ? restart", Keeps(3), "A"),
        ("A ? B restart", Returns(1), "A"),
        ("A ? restart 2", Reverses(3), "A"),
    ] {
        let mut rig = after(9, words);
        rig.fail_over(true);
        rig.pass(200);
        assert_eq!(web(&rig).rollback(), rollback, "{words}");
        let fence = web(&rig).highest_fence;
        let result = carry_out(&mut rig, "back");
        rig.pass(1_000);
        assert_eq!(running(&rig), runs, "{words}");
        match rollback.version() {
            Some(version) => assert_eq!((result, web(&rig).declared()), (Ok(()), version)),
            None => assert_eq!(web(&rig).highest_fence, fence, "{words} restarts nothing"),
        }
    }
}

#[test]
fn second_rollback_is_rejected_and_suggests_an_explicit_version() {
    let mut rig = after(9, "A B C restart");
    carry_out(&mut rig, "back").unwrap();
    for phase in [Phase::Rolling, Phase::Done] {
        assert_eq!(web(&rig).rollout.phase, phase);
        let refusal = carry_out(&mut rig, "back").unwrap_err();
        assert!(refusal.contains("version 2 was made already") && refusal.contains("`--to 1`"));
        rig.pass(1_000);
    }
}

#[test]
fn rollback_reverses_an_unfinished_restart_or_a_paused_rollback() {
    let mut rig = after(9, "A B");
    carry_out(&mut rig, "restart").unwrap();
    assert_eq!(web(&rig).rollback(), Rollback::Reverses(2));
    carry_out(&mut rig, "1").unwrap();
    rig.request("web", ServiceVerb::Pause).unwrap();
    assert_eq!(web(&rig).rollback(), Rollback::Reverses(2));
}

#[test]
fn restarts_do_not_push_out_the_version_before_them() {
    let rig = after(9, &format!("A B{}", " restart".repeat(VERSIONS_KEPT + 3)));
    assert_eq!(web(&rig).rollback(), Rollback::Returns(1));
    assert_eq!(web(&rig).versions.len(), VERSIONS_KEPT + 2);
}

#[test]
fn below_level_6_rollback_stores_no_history_and_does_not_guess() {
    for (words, rollback) in [
        ("A B", Rollback::Reverses(1)),
        ("A B restart", Rollback::OnlyRestarts),
        ("A B 1", Rollback::MadeAlready),
    ] {
        let rig = after(5, words);
        assert_eq!((web(&rig).rollback(), web(&rig).history.len()), (rollback, 0), "{words}");
    }
}
