//! The named volumes and routes of services.

use serde::Serialize;
use zlayer_core::access::scope::Scope;
use zlayer_core::record::NodeId;
use zlayer_core::service::Route;
use zlayer_core::state::{State, VolumeUse};
use zlayer_core::time::UnixMs;

/// A named volume.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct VolumeView<'a> {
    /// Qualified name of its service, which may have been removed. For a shared volume, the service
    /// is `_NAME`.
    service: &'a str,
    slot: u32,
    name: &'a str,
    node_id: NodeId,
    /// Null if the node was removed.
    node_name: Option<&'a str>,
    created_ms: UnixMs,
    state: VolumeUse,
    /// Qualified names of the services and jobs that declare it.
    users: Vec<&'a str>,
}

/// All named volumes, sorted by service, slot and name.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VolumeList<'a> {
    items: Vec<VolumeView<'a>>,
    /// Nodes of a restored backup that have not reported since, and may have other volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unreported: Vec<NodeId>,
}

impl<'a> VolumeList<'a> {
    pub fn of(state: &'a State, scope: &Scope) -> Self {
        let slots = state.volumes().slots().filter(|(service, ..)| scope.contains(service));
        let items = slots.flat_map(|(service, slot, volumes)| {
            volumes.names.iter().map(move |(name, created_ms)| VolumeView {
                service,
                slot,
                name,
                node_id: volumes.node,
                node_name: state.node(volumes.node).map(|node| node.name.as_str()),
                created_ms: *created_ms,
                state: state.volume_use(service, slot, name),
                users: state.volume_users(service, name).map(|user| user.name.as_str()).collect(),
            })
        });
        Self { items: items.collect(), unreported: state.unreported_nodes().collect() }
    }
}

/// A route of a service.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct RouteView<'a> {
    /// Qualified name of the service.
    service: &'a str,
    host: &'a str,
    path: &'a str,
    /// Name of the port.
    port: &'a str,
    /// The proxy's middlewares that its requests pass through.
    middlewares: &'a [String],
    /// The versions whose replicas serve it.
    versions: Vec<u64>,
}

/// All routes, sorted by service. During an update, a route may be listed twice.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RouteList<'a> {
    items: Vec<RouteView<'a>>,
}

impl<'a> RouteList<'a> {
    pub fn of(state: &'a State, scope: &Scope) -> Self {
        let mut items = Vec::new();
        for record in state.services_after("").filter(|record| scope.contains(&record.name)) {
            for Route { hosts, path, port, middlewares } in record.routes() {
                for host in hosts {
                    let serves = |route: &Route| {
                        route.hosts.contains(host)
                            && (&route.path, &route.port, &route.middlewares)
                                == (path, port, middlewares)
                    };
                    let serving = record.versions.iter();
                    let serving = serving
                        .filter(|(_, version)| version.spec.route.as_deref().is_some_and(serves));
                    let versions = serving.map(|(number, _)| *number).collect();
                    items.push(RouteView {
                        service: &record.name,
                        host,
                        path,
                        port,
                        middlewares,
                        versions,
                    });
                }
            }
        }
        Self { items }
    }
}
