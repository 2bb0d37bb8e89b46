//! Nodes get only the containers that they can run.

use std::collections::BTreeMap;

use zlayer_core::node::container_support::ContainerSupport::{
    Failed, Images, NoCrun, NoOverlay, NoPodman,
};
use zlayer_core::record::Labels;
use zlayer_core::service::{Image, Run, Spec};

use super::{node, spec};
use crate::placement::{Fleet, Node};

fn with_image(reference: &str, arches: &[&str]) -> Spec {
    let digest = |arch: &&str| ((*arch).to_owned(), format!("sha256:{}", "ab".repeat(32)));
    let reference = reference.into();
    let digests = arches.iter().map(digest).collect();
    let image =
        Image { reference, digests, secret: None, keeps_entrypoint: true, resolves_user: false };
    Spec { image: Some(image.into()), run: Run::Exec(Vec::new()), ..spec() }
}

#[test]
fn user_with_a_group_requires_an_image() {
    let takes = |user: &str, spec: Spec| Spec { user: Some(user.into()), ..spec }.check().is_ok();
    let image = || with_image("redis", &["x86_64"]);
    assert!(takes("1000:50", image()) && takes("1000", spec()));
    assert!(!takes("1000:50", spec()) && !takes("app:", image()) && !takes("a:b:c", image()));
}

#[test]
fn nodes_match_only_containers_that_they_support() {
    let mut fleet = Fleet::default();
    for (id, containers) in (1..).zip([NoCrun, Failed, NoOverlay, NoPodman, Images]) {
        let arch = "x86_64".into();
        fleet.set_node(&Node { containers, arch, feature_level: 5, ..node(id, Labels::new()) });
    }
    let suited = |spec: Spec| (1..=5).filter(|id| fleet.suits(*id, &spec.demand())).count();
    assert_eq!(suited(spec()), 5);
    assert_eq!(suited(Spec { sandbox: true, ..spec() }), 3);
    assert_eq!(suited(with_image("redis", &["aarch64", "x86_64"])), 1);
    let foreign = with_image("redis", &["aarch64"]);
    let reasons = fleet.explain(1, &foreign.demand(), None, &BTreeMap::new());
    assert!(reasons[3].1.to_string().starts_with("containers: podman is missing; install"));
    assert_eq!(reasons[4].1.to_string(), "arch: wants aarch64, has x86_64");
}

#[test]
fn image_must_be_pinned_to_a_digest() {
    assert!(with_image("redis:7", &[]).check().is_err());
    assert!(with_image("--root", &["x86_64"]).check().is_err());
    assert_eq!(with_image("redis:7", &["x86_64"]).check(), Ok(()));
    assert_eq!(with_image(&format!("redis@sha256:{}", "0".repeat(64)), &[]).check(), Ok(()));
}
