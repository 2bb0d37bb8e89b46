//! Tests of which versions get the keys that the leader sets, during an upgrade.

use zlayer_core::command::Command;
use zlayer_core::resources::PortDemand;
use zlayer_core::service::{Requirements, Run, ServiceVerb, Spec};

use super::rig::{Rig, gang, job};

fn with(package: &str, spec: &Spec) -> Spec {
    Spec { requirements: Some(Requirements::List(vec![package.into()])), ..spec.clone() }
}

/// Return the number of the current version, and whether it has the exact rules.
fn current(rig: &Rig) -> (u64, bool) {
    let service = rig.state.service("app").unwrap();
    let target = service.rollout.target();
    (target, service.spec(target).unwrap().exact_requirements)
}

#[test]
fn a_changed_declaration_gets_the_exact_rules_once_the_upgrade_is_complete() {
    for spec in [Spec::new(Run::Exec(vec!["serve".into()])), job(1, gang(1))] {
        let mut rig = Rig::at_level(9, &[], 20);
        let applied = |rig: &mut Rig, package| {
            rig.apply("app", with(package, &spec));
            rig.tick();
            current(rig)
        };
        rig.add_node(8, Some(5));
        let old = rig.add_node(8, Some(4));
        assert_eq!(applied(&mut rig, "a"), (1, false), "a worker is too old");
        assert_eq!(applied(&mut rig, "b"), (2, false));
        rig.lose(old);
        assert_eq!(applied(&mut rig, "b"), (2, false), "the file is unchanged");
        assert_eq!(applied(&mut rig, "c"), (3, true));
        rig.revive(old);
        assert_eq!(applied(&mut rig, "c"), (3, true));
        assert_eq!(applied(&mut rig, "d"), (4, true), "it never goes back");
    }
}

#[test]
fn a_restart_keeps_the_rules_and_a_spec_without_packages_gets_none() {
    let mut rig = Rig::at_level(9, &[], 20);
    let plain = Spec::new(Run::Exec(vec!["serve".into()]));
    let old = rig.add_node(8, Some(4));
    rig.apply("app", with("a", &plain));
    rig.tick();
    rig.lose(old);
    rig.request("app", ServiceVerb::Restart).unwrap();
    assert_eq!(current(&rig), (2, false));
    rig.apply("app", plain);
    assert_eq!(current(&rig), (3, false));
}

#[test]
fn only_a_changed_declaration_has_to_be_reachable_after_an_upgrade() {
    let mut rig = Rig::at_level(9, &[], 20);
    let applied = |rig: &mut Rig, word: &str| {
        let mut spec = Spec::new(Run::Exec(vec![word.into()]));
        spec.place.ports.push(PortDemand { name: "http".into(), port: 0 });
        let route = r#"{"hosts": ["shop.example.com"], "path": "/", "port": "http"}"#;
        spec.route = serde_json::from_str(route).unwrap();
        rig.apply("app", spec);
        rig.tick();
        let service = rig.state.service("app").unwrap();
        (service.declared(), service.spec(service.declared()).unwrap().reachable_route)
    };
    rig.add_node(8, Some(6));
    let old = rig.add_node(8, Some(5));
    assert_eq!(applied(&mut rig, "a"), (1, false), "a worker is too old");
    rig.lose(old);
    rig.request("app", ServiceVerb::Restart).unwrap();
    assert_eq!(applied(&mut rig, "a"), (2, false), "it is restarted, and its file is unchanged");
    assert_eq!(applied(&mut rig, "b"), (3, true));
    assert_eq!(applied(&mut rig, "b"), (3, true));
}

#[test]
fn only_a_changed_declaration_becomes_strict_after_an_upgrade() {
    let mut rig = Rig::at_level(9, &[], 20);
    let applied = |rig: &mut Rig, word: &str| {
        rig.apply("app", Spec::new(Run::Exec(vec![word.into()])));
        rig.tick();
        let service = rig.state.service("app").unwrap();
        (service.declared(), service.spec(service.declared()).unwrap().strict)
    };
    rig.add_node(8, Some(10));
    assert_eq!(applied(&mut rig, "${A}"), (1, false), "the cluster is at level 9");
    rig.commit(Command::RaiseFeatureLevel { to: 10 });
    rig.request("app", ServiceVerb::Restart).unwrap();
    assert_eq!(applied(&mut rig, "${A}"), (2, false), "it is restarted, and its file is unchanged");
    let old = rig.add_node(8, Some(9));
    assert_eq!(applied(&mut rig, "${B}"), (3, false), "a worker is too old");
    rig.lose(old);
    assert_eq!(applied(&mut rig, "${C}"), (4, true));
    assert_eq!(applied(&mut rig, "${C}"), (4, true));
    assert_eq!(applied(&mut rig, "plain"), (5, false));
    rig.apply("app", with("a", &Spec::new(Run::Exec(vec!["plain".into()]))));
    assert!(rig.state.service("app").unwrap().spec(6).unwrap().strict, "it installs packages");
}
