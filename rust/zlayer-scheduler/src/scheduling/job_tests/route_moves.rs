//! Tests of routes that move between the services of a release, or fall back to a shorter path.

use zlayer_core::application::ReleaseState;
use zlayer_core::resources::PortDemand;
use zlayer_core::rollout::Stage;
use zlayer_core::service::{Route, ServiceVerb, Spec};

use super::releases::{
    SHOP, begin, cluster, release, release_verb, request_app, running, service, state,
};
use super::rig::Rig;
use crate::scheduling::ApplicationVerb;

fn routed(tag: &str, path: &str, middlewares: &[&str]) -> Spec {
    let mut spec = service(tag);
    spec.place.ports.push(PortDemand { name: "http".into(), port: 0 });
    let middlewares = middlewares.iter().map(|name| (*name).to_owned()).collect();
    let hosts = vec!["shop.test".into()];
    let port = "http".into();
    spec.route = Some(Box::new(Route { hosts, path: path.into(), port, middlewares }));
    spec
}

fn with_web() -> Rig {
    let mut rig = cluster();
    release(&mut rig, &[("web", routed("1", "/", &[]))]);
    rig
}

/// Let four seconds pass, in which a healthy replica has a route at all times.
#[track_caller]
fn pass_without_gap(rig: &mut Rig) {
    for tick in 0..200 {
        rig.tick();
        let observed = &rig.planner.fleet().view.replicas;
        let is_served = rig.state.services_after("").any(|service| {
            service.replicas().any(|(_, replica)| {
                let stage = observed.get(&replica.fence).map(|observed| observed.stage);
                matches!(stage, Some(Stage::Healthy { .. }))
                    && !replica.stopping
                    && service.routes().next().is_some()
                    && service.spec(replica.version).unwrap().route.is_some()
            })
        });
        assert!(is_served, "tick {tick}: {}", running(rig));
    }
}

#[test]
fn a_route_moves_to_a_slow_service_and_back_without_a_gap() {
    for (keeps_web, applies) in [(true, 1), (true, 2), (false, 1)] {
        let mut rig = with_web();
        let mut db = service("2");
        db.update.healthy_for_ms = 1_000;
        let front = Spec { needs: vec!["db".into()], ..routed("2", "/", &[]) };
        let parts = [("db", db), ("front", front), ("web", service("2"))];
        for _ in 0..applies {
            begin(&mut rig, &parts[..2 + usize::from(keeps_web)]);
        }
        pass_without_gap(&mut rig);
        let expected = if keeps_web { "db=2 front=2 web=2" } else { "db=2 front=2" };
        assert_eq!((state(&rig), &*running(&rig)), (&ReleaseState::Succeeded, expected));
        request_app(&mut rig, SHOP, ApplicationVerb::RollBack { to: None }).unwrap();
        pass_without_gap(&mut rig);
        assert_eq!((state(&rig), &*running(&rig)), (&ReleaseState::Succeeded, "web=1"));
    }
}

#[test]
fn a_route_stays_if_its_new_service_fails() {
    let mut rig = with_web();
    begin(&mut rig, &[("web", service("2")), ("front", routed("broken", "/", &[]))]);
    pass_without_gap(&mut rig);
    assert!(matches!(state(&rig), ReleaseState::Failed(failure) if failure.service == "front"));
    assert_eq!(running(&rig), "web=1");
}

#[test]
fn services_that_swap_routes_do_not_wait_for_each_other() {
    let mut rig = cluster();
    release(&mut rig, &[("a", routed("1", "/a", &[])), ("b", routed("1", "/b", &[]))]);
    release(&mut rig, &[("a", routed("2", "/b", &[])), ("b", routed("2", "/a", &[]))]);
    assert_eq!((state(&rig), &*running(&rig)), (&ReleaseState::Succeeded, "a=2 b=2"));
}

#[test]
fn route_cannot_be_taken_while_another_service_keeps_it() {
    let mut rig = with_web();
    let parts = [("front", routed("2", "/", &[])), ("web", routed("2", "/", &[]))];
    for (app, count, prune) in [(SHOP, 1, false), (SHOP, 2, true), ("other", 1, true)] {
        let refusal = request_app(&mut rig, app, release_verb(&parts[..count], prune)).unwrap_err();
        assert!(refusal.contains("shop.test/ leads to service web"), "{refusal}");
    }
}

#[test]
fn changes_that_remove_a_paths_middleware_are_warned_about() {
    let apply = |spec| ServiceVerb::Apply { replicas: None, spec: Box::new(spec) };
    let cases = [
        (ServiceVerb::Remove, true),
        (ServiceVerb::RollBack { to: Some(1) }, true),
        (apply(service("3")), true),
        (apply(routed("3", "/adm", &["staff"])), true),
        (apply(routed("3", "/admin", &["other"])), false),
        (ServiceVerb::Stop, false),
    ];
    for (verb, is_exposed) in cases {
        let mut rig = cluster();
        rig.apply("web", routed("1", "/", &["zip@file"]));
        for spec in [service("1"), routed("2", "/admin", &["staff", "zip"])] {
            rig.apply("admin", spec);
            rig.pass(1_000);
        }
        let before = rig.state.clone();
        rig.request("admin", verb).unwrap();
        let route = rig.state.service("admin").unwrap().declared_route();
        let warnings = before.exposed_paths(&[("admin", route)].into()).concat();
        assert_eq!(!warnings.is_empty(), is_exposed, "{warnings}");
        assert_eq!(warnings.contains("/admin go to web, and no longer pass staff"), is_exposed);
    }
}
