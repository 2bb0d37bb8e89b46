//! Tests of the host names of replicas in private networks.

use zlayer_core::command::Command;
use zlayer_core::service::{DiskVolume, ServiceVerb, Spec, Volume};

use super::networks::{A, B, addresses, cluster_at, map, member, mixed_cluster};
use super::releases::{SHOP, release, release_verb};
use super::rig::Rig;
use super::volume_warnings::{apply_warnings, assert_begin_with, release_warnings};

fn named(hostname: Option<&str>) -> Spec {
    let mut spec = member("shop", Some(A));
    spec.network.as_mut().unwrap().hostname = hostname.map(str::to_owned);
    spec
}

fn with_volume(hostname: Option<&str>) -> Spec {
    Spec { volumes: [("data".into(), Volume::default())].into(), ..named(hostname) }
}

/// Roll a service out on a worker that reports the volumes which it creates.
fn roll_out(rig: &mut Rig, name: &str, spec: Spec) {
    rig.apply(name, spec);
    let copies = rig.state.volumes().slots().flat_map(|(service, slot, volumes)| {
        volumes.identities.iter().map(move |(name, identity)| DiskVolume {
            service: service.to_owned(),
            slot,
            name: name.clone(),
            id: identity.id,
            superseded_at: None,
            is_staged: false,
        })
    });
    rig.workers.get_mut(&A).unwrap().volumes = copies.collect();
    rig.pass(400);
}

fn hostnames(rig: &Rig) -> Vec<Option<String>> {
    map(rig, A).replicas.into_iter().map(|replica| replica.hostname).collect()
}

#[test]
fn a_slot_keeps_its_host_name_which_moves_to_the_successor_once_that_serves() {
    const NAME: &str = "web-0-d9bc91";
    let mut rig = cluster_at(9);
    rig.roll_out("client", 1, member("shop", Some(B)));
    rig.roll_out("web", 1, named(None));
    rig.request("web", ServiceVerb::Restart).unwrap();
    let both = addresses(&rig, "web");
    assert_eq!(hostnames(&rig), [Some(NAME.into()), Some(NAME.into())]);
    let during = &map(&rig, B).networks["shop"];
    assert_eq!((&during.hosts[NAME][..], &during.tasks["web"]), (&both[..1], &both));
    rig.pass(1_000);
    assert_eq!(map(&rig, B).networks["shop"].hosts[NAME], both[1..]);
}

#[test]
fn generated_host_names_are_distinct_dns_labels() {
    let mut rig = cluster_at(9);
    let long = "x".repeat(62);
    for name in ["a_b", "a.b", "a-b", &format!("{long}1"), &format!("{long}2")] {
        rig.roll_out(name, 2, named(None));
    }
    let hosts = &map(&rig, A).networks["shop"].hosts;
    assert_eq!(hosts.len(), 10);
    assert!(hosts.keys().all(|name| name.len() <= 63 && !name.contains(['.', '_'])));
}

#[test]
fn a_change_of_host_name_warns_if_there_is_a_volume() {
    let cases: [(Spec, Spec, &[&str]); 5] = [
        (
            with_volume(None),
            with_volume(Some("mq")),
            &["its host name changes from its node's to mq."],
        ),
        (
            with_volume(Some("mq")),
            with_volume(None),
            &["its host name changes from mq to its node's."],
        ),
        (named(None), with_volume(None), &["with a volume, its replicas get their node's"]),
        (Spec { network: None, ..with_volume(None) }, with_volume(None), &[]),
        (named(None), named(Some("mq")), &[]),
    ];
    for (old, new, expected) in cases {
        let mut rig = cluster_at(8);
        rig.roll_out("db", 1, old.clone());
        assert_begin_with(&apply_warnings(&mut rig, 1, new.clone()), expected);

        let mut rig = cluster_at(8);
        release(&mut rig, &[("db", old)]);
        let verb = release_verb(&[("db", new.clone())], false);
        assert_begin_with(&release_warnings(&mut rig, SHOP, verb), expected);
        assert_eq!(hostnames(&rig), [new.network.unwrap().hostname]);
    }
}

#[test]
fn only_data_from_below_level_9_makes_a_replica_borrow_its_nodes_host_name() {
    let host = Volume { host: Some("/srv/data".into()), ..Volume::default() };
    let shared = Volume { shared: true, ..Volume::default() };
    for volume in [Volume::default(), shared, host] {
        let is_host = volume.host.is_some();
        let spec =
            |name: &str| Spec { volumes: [(name.into(), volume.clone())].into(), ..named(None) };
        let mut fresh = cluster_at(9);
        roll_out(&mut fresh, "web", spec("new"));
        assert_eq!(hostnames(&fresh), [Some("web-0-d9bc91".into())], "{volume:?}");

        let mut upgraded = mixed_cluster(8, 9);
        roll_out(&mut upgraded, "db", spec("old"));
        upgraded.commit(Command::RaiseFeatureLevel { to: 9 });
        roll_out(&mut upgraded, "web", spec("new"));
        // The cluster does not know the age of a host's path.
        let new = (!is_host).then(|| "web-0-d9bc91".into());
        let mut names = hostnames(&upgraded);
        names.sort();
        assert_eq!(names, [None, new], "{volume:?}");
    }
}

#[test]
fn a_volume_that_was_first_used_under_the_nodes_host_name_keeps_that_name() {
    let mut rig = cluster_at(9);
    roll_out(&mut rig, "db", Spec { network: None, ..with_volume(None) });
    roll_out(&mut rig, "db", with_volume(None));
    assert_eq!(hostnames(&rig), [None]);
}

#[test]
fn a_replica_with_a_new_volume_is_warned_before_it_loses_its_slots_name() {
    let mut rig = cluster_at(9);
    rig.roll_out("db", 1, named(None));
    assert_begin_with(&apply_warnings(&mut rig, 1, with_volume(None)), &[]);
    let warnings = apply_warnings(&mut rig, 1, with_volume(Some("mq")));
    assert_begin_with(&warnings, &["its host name changes from db-0-"]);
}

#[test]
fn an_invalid_or_taken_host_name_is_refused() {
    let mut rig = cluster_at(9);
    rig.apply("queue", named(Some("mq")));
    for (name, hostname, expected) in [
        ("new", Some("MQ"), "hostname: MQ is a name of service queue"),
        ("new", Some("queue"), "hostname: queue is a name of service queue"),
        ("mq", None, "name: mq is a name of service queue"),
        ("new", Some("localhost"), "hostname"),
        ("new", Some("a\nb"), "hostname"),
    ] {
        let verb = ServiceVerb::Apply { replicas: None, spec: named(hostname).into() };
        let error = rig.request(name, verb).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
