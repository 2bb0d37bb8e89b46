//! Which containers a node can run, and what it lacks for the others.

use serde::{Deserialize, Serialize};

/// A node's container support, found by starting a test container. Each level includes the levels
/// before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ContainerSupport {
    /// None: crun is not installed.
    #[default]
    NoCrun,
    /// None: a container did not start.
    Failed,
    /// Only sandboxes: an overlay could not be mounted.
    NoOverlay,
    /// Only sandboxes: Podman is not installed.
    NoPodman,
    /// Sandboxes and images.
    Images,
}

impl ContainerSupport {
    /// The minimum support that a sandbox needs.
    pub const FOR_SANDBOX: Self = Self::NoOverlay;

    /// Whether this is the default, which is omitted from the log.
    pub fn is_default(&self) -> bool {
        *self == Self::NoCrun
    }

    /// Return the variant with this discriminant; the default for an unknown number.
    pub fn from_number(number: u32) -> Self {
        let all = [Self::Failed, Self::NoOverlay, Self::NoPodman, Self::Images];
        all.into_iter().find(|support| *support as u32 == number).unwrap_or_default()
    }

    /// Describe what a node at this level is missing for `wanted`, and how to fix that.
    pub fn remedy(self, wanted: Self) -> &'static str {
        match self {
            Self::NoCrun if wanted == Self::Images => {
                "crun is missing; install crun and podman, and restart the daemon"
            }
            Self::NoCrun => "crun is missing; install it, and restart the daemon",
            Self::Failed => {
                "a test container did not start; allow user namespaces or run the daemon as root (its log has the error)"
            }
            Self::NoOverlay => "overlays can't be mounted; put data_dir on ext4, XFS or Btrfs",
            Self::NoPodman => "podman is missing; install it, and restart the daemon",
            Self::Images => "",
        }
    }
}

/// What a replica's container needs of a node. The default fits every node.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerDemand {
    /// The minimum level of support.
    pub support: ContainerSupport,
    /// The architectures that the image is built for; empty for any.
    pub arches: Vec<String>,
    /// The container joins a private network.
    pub network: bool,
}
