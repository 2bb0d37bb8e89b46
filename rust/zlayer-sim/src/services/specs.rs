//! Services that the operator declares, and the flaws of their versions.

use std::collections::BTreeMap;

use zlayer_core::resources::{Affinity, Demand, PortDemand};
use zlayer_core::rollout::UpdatePolicy;
use zlayer_core::service::{Disconnect, Kind, Run, Spec};

use crate::Ms;
use crate::rng::SimRng;

/// Names of the services. Each name always has the same kind of service.
pub(super) const NAMES: [&str; 5] = ["web", "api", "owner", "door", "agent"];

/// Time after which a worker stops a singleton without a lease.
const FENCE_AFTER_MS: Ms = 2_000;

/// A defect of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The version works.
    None,
    /// The version never becomes healthy.
    NeverHealthy,
    /// The version exits immediately, and is not restarted.
    Ends,
}

impl Flaw {
    /// Decode the flaw from a spec.
    pub(super) fn from_spec(spec: &Spec) -> Self {
        match spec.env.get("FLAW").map(String::as_str) {
            Some("never_healthy") => Self::NeverHealthy,
            Some("ends") => Self::Ends,
            _ => Self::None,
        }
    }

    /// Encode the flaw into a spec.
    pub(super) fn write(self, spec: &mut Spec) {
        spec.env.insert("FLAW".to_owned(), self.name().to_owned());
    }

    fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::NeverHealthy => "never_healthy",
            Self::Ends => "ends",
        }
    }
}

/// Millicores of a replica while faults are injected, so that machines are sometimes full.
pub(super) const LARGE: u32 = 500;

/// Millicores of a replica after the faults have ended, so that every update fits.
pub(super) const SMALL: u32 = 50;

/// Declare a version of a service.
pub(super) fn spec(name: &str, number: u64, flaw: Flaw, cpu_millicores: u32) -> Spec {
    let port = |port| vec![PortDemand { name: "http".to_owned(), port }];
    let mut spec = Spec {
        env: BTreeMap::from([("NUMBER".to_owned(), number.to_string())]),
        place: Demand { cpu_millicores, ports: port(0), ..Demand::default() },
        update: UpdatePolicy {
            healthy_for_ms: 1_000,
            healthy_within_ms: 20_000,
            stop_within_ms: 5_000,
            ..UpdatePolicy::default()
        },
        disconnect: Disconnect { lost_after_ms: 5_000, ..Disconnect::default() },
        ..Spec::new(Run::Exec(vec![name.to_owned()]))
    };
    flaw.write(&mut spec);
    match name {
        "api" => {
            spec.place.affinity = Affinity::Pack;
            spec.update.parallel = 3;
        }
        "owner" => {
            spec.singleton = true;
            spec.disconnect.stop_on_worker_after_ms = Some(FENCE_AFTER_MS);
        }
        // A fixed port allows one replica per machine, so the old replica must exit first.
        "door" => spec.place.ports = port(80),
        "agent" => spec.kind = Kind::PerNode,
        _ => {}
    }
    spec
}

/// Draw a service's replica count; `None` for a `per_node` service.
pub(super) fn replicas(name: &str, rng: &mut SimRng) -> Option<u32> {
    match name {
        "agent" => None,
        "owner" => Some(1),
        _ => Some(rng.between(1, 6) as u32),
    }
}

/// Draw the replica count of the last update, which must succeed. The cluster does not update a
/// service that stops first while scaling it down to its only serving replica.
pub(super) fn final_replicas(name: &str, rng: &mut SimRng) -> Option<u32> {
    replicas(name, rng).map(|count| if name == "door" { count.max(2) } else { count })
}
