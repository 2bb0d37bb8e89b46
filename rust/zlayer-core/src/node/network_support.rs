//! A node's support for private networks, and the addresses in those networks.

use core::net::{AddrParseError, Ipv4Addr};
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;

/// Feature level that introduced private networks.
pub const NETWORKS_LEVEL: FeatureLevel = 7;

/// The last 16 bits of a private address. The first 16 come from the nodes' range, so changing the
/// range renumbers nothing in the log.
pub type HostNumber = NonZeroU16;

/// An address that is stored as text. In a binary format, [`Ipv4Addr`] could not be read back from
/// a tagged enum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Ipv4Text(pub Ipv4Addr);

impl TryFrom<String> for Ipv4Text {
    type Error = AddrParseError;

    fn try_from(text: String) -> Result<Self, AddrParseError> {
        text.parse().map(Self)
    }
}

impl From<Ipv4Text> for String {
    fn from(address: Ipv4Text) -> Self {
        address.0.to_string()
    }
}

/// Whether a node can run replicas in private networks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum NetworkSupport {
    /// No: the node's daemon may not create network namespaces.
    #[default]
    NotRoot,
    /// No: iproute2 or nftables is not installed.
    NoTools,
    /// No: the node has a route into the range.
    RangeOverlaps,
    /// Yes.
    Ready,
}

impl NetworkSupport {
    /// Return the variant with this discriminant; the default for an unknown number.
    pub fn from_number(number: u32) -> Self {
        let all = [Self::NoTools, Self::RangeOverlaps, Self::Ready];
        all.into_iter().find(|support| *support as u32 == number).unwrap_or_default()
    }

    /// Describe what a node in this state is missing, and how to fix that.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::NotRoot => "the daemon must run as root, with version 0.4.0 or later",
            Self::NoTools => "install iproute2 and nftables, and restart the daemon",
            Self::RangeOverlaps => {
                "services.network.range overlaps a route of the node; set another range on all nodes"
            }
            Self::Ready => "",
        }
    }
}

/// A node's settings for private networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NodeNetwork {
    /// Whether the node can run replicas in private networks.
    pub support: NetworkSupport,
    /// First address of the /16 that private addresses are from.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub range: Ipv4Text,
    /// UDP port of the node's tunnel.
    pub port: u16,
    /// Public key of the node's tunnel, in base64; empty if it has none.
    pub key: String,
}

impl NodeNetwork {
    /// Return the address with this number.
    pub fn address(&self, number: HostNumber) -> Ipv4Addr {
        private_address(self.range.0, number)
    }

    /// Whether `key` is empty, or 32 bytes in base64. Other nodes write it into their tunnel's
    /// configuration.
    pub fn has_valid_key(&self) -> bool {
        let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
        match self.key.as_bytes() {
            [] => true,
            [digits @ .., last, b'='] => {
                digits.len() == 42
                    && digits.iter().copied().all(is_digit)
                    && b"AEIMQUYcgkosw048".contains(last)
            }
            _ => false,
        }
    }
}

/// Return the address with this number in a range.
pub fn private_address(range: Ipv4Addr, number: HostNumber) -> Ipv4Addr {
    Ipv4Addr::from_bits(range.to_bits() & 0xffff_0000 | u32::from(number.get()))
}
