//! Configuration, input and output of the protocol.

use std::sync::Arc;

use zlayer_core::node::container_support::ContainerSupport;
use zlayer_wire::v1::{
    Inventory, Machine, ReplicaReport, ReportStatusRequest, ReportStatusResponse, Resources,
};

use crate::session::event::SessionEvent;
use crate::session::failure::Failure;
use crate::session::options::Timing;

/// What a session is run with: its servers, its timing, and the contents of each hello.
#[derive(Debug, Clone)]
pub struct SessionConfig {
    /// `host:port` of each server; at least one.
    pub servers: Vec<String>,
    /// `host:port` of the servers that the cluster announced in an earlier session.
    pub learned: Vec<String>,
    /// Random, made at process start; distinguishes a restarted worker from a reconnected one.
    pub incarnation: u64,
    /// Version of zlayer-native on the worker.
    pub version: String,
    /// The resources that the worker offers to replicas; none if it runs no replicas.
    pub inventory: Option<Inventory>,
    /// Where the worker runs; without it, the session takes over from any other.
    pub machine: Option<Machine>,
    /// Waits and time limits.
    pub timing: Timing,
}

/// Number of a dial and of the link that it leads to. Unique within a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LinkId(pub(crate) u64);

/// Something that happened and that the protocol has to handle.
#[derive(Debug)]
pub(crate) enum Input {
    /// A wake-up time was reached.
    Tick,
    /// A dial succeeded.
    Opened(LinkId),
    /// A dial failed, or a link ended. The link no longer exists.
    Ended(LinkId, Failure),
    /// An answer to a report.
    Acked(LinkId, ReportStatusResponse),
    /// The watch brought the worker to this revision.
    Assigned(LinkId, u64),
    /// The watch delivered the addresses of the servers.
    ServerList(LinkId, Vec<String>),
    /// The watch asked for a heartbeat.
    BeatRequested,
    /// A link's watch has ended, but the link continues.
    WatchEnded(LinkId, Failure),
    /// New resource usage for the next report.
    Resources(Resources),
    /// What the worker runs for services, for the next report.
    Replicas(ReplicaReport),
    /// A new certificate; the dials from now on use it.
    NewIdentity,
    /// The worker can run other containers than it has announced.
    Containers(ContainerSupport),
    /// The server does not answer calls that are urgent: move the session to another server.
    ServerSilent,
    /// Report that the worker leaves, then end.
    Leave,
    /// End at once.
    Stop,
}

/// An action that the driver has to execute.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Effect {
    /// Dial the server at this address, with the newest identity.
    Dial(LinkId, Arc<str>),
    /// Send a report on a link.
    Send(LinkId, Box<ReportStatusRequest>),
    /// Open the watch of a link after this revision.
    Watch(LinkId, u64),
    /// Abort a dial, or close a link.
    Close(LinkId),
    /// Hand an event to the owner.
    Emit(SessionEvent),
}
