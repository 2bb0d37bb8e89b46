//! Tests of partitions, features and GPU types.

use zlayer_core::command::Command;
use zlayer_core::resources::NodeTraits;
use zlayer_core::service::ServiceVerb;

use super::reasons::shortage;
use super::rig::{Rig, array, job};

#[test]
fn a_waiting_job_follows_the_labels_of_a_node() {
    let cases = [
        (
            r#"{"partitions": ["long", "x"]}"#,
            "partition",
            "longer",
            "short.long",
            "partition long or x",
        ),
        (r#"{"features": ["ib|roce"]}"#, "net", "tcp", "roce", "feature ib or roce"),
        (r#"{"gpu_type": "a10"}"#, "gpu", "A100-80GB", "NVIDIA-A10", "GPU type a10"),
        (r#"{"gpu_type": "nvidia_rtx3090"}"#, "gpu", "RTX-3080", "GeForce-RTX-3090", "GPU type"),
    ];
    for (traits, key, unsuited, suited, reason) in cases {
        let mut rig = Rig::new(&[], 100);
        let node_id = rig.add_node(1, Some(5));
        let label = |value: &str| Command::SetLabels {
            node_id,
            set: [(key.into(), value.into())].into(),
            unset: Vec::new(),
        };
        rig.commit(label(unsuited));
        let mut spec = job(1, array(1));
        spec.place.traits = serde_json::from_str(traits).unwrap();
        rig.apply("a", spec);
        rig.pass(200);
        assert!(shortage(&rig, "a").contains(reason), "{traits}");
        rig.commit(label(suited));
        assert_eq!(rig.finish("a", 1_000).succeeded, 1);
    }
}

#[test]
fn a_partition_needs_a_valid_name() {
    let mut spec = Box::new(job(1, array(1)));
    spec.place.traits = NodeTraits { partitions: ["a,b".into()].into(), ..NodeTraits::default() };
    let apply = ServiceVerb::Apply { replicas: None, spec };
    let refusal = Rig::at_level(9, &[1], 0).request("a", apply).unwrap_err();
    assert!(refusal.contains("place.partitions"), "{refusal}");
}
