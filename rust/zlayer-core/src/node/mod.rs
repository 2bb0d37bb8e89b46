//! Facts about a node's machine: its identity, its address, and its support for containers and
//! networks.

pub mod address;
pub mod container_support;
pub mod machine;
pub mod network_support;
