//! JSON schemas of all types that cross the bridge to Python. `tools/gen_bridge.py` generates
//! Python's types from them.
//!
//! Only top-level requests and responses are listed here; the types of their fields are included
//! automatically. Admin requests and their responses come from their declarations in
//! `zlayer-requests`, and need no entry.

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};
use zlayer_client::client::{ClientOptions, ClientRequest, Watched};
use zlayer_client::locks::LockRequest;
use zlayer_client::session;
use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::Inventory;
use zlayer_core::record::ca_rotation::CaWaiting;
use zlayer_core::service::{ServiceVerb, Spec};
use zlayer_core::state::EventsQuery;
use zlayer_requests::answers::{
    claims, client, coordination, logs, material, members, nodes, secrets, service_watch, services,
    status,
};
use zlayer_requests::options::ServerOptions;
use zlayer_scheduler::scheduling::NodeReport;

/// Schemas of types, grouped by the Python module that gets them.
#[derive(Debug)]
pub struct Schemas {
    read: SchemaGenerator,
    written: SchemaGenerator,
    /// Name and docstring of each module, and the names of its requests and answers.
    modules: Vec<(&'static str, &'static str, Vec<String>)>,
    /// Name of each admin request, and the schema of its response.
    responses: Vec<(&'static str, Schema)>,
}

impl Schemas {
    /// Return the schemas of the core's requests and answers.
    ///
    /// A type goes into the first module that needs it. An idle worker loads only the modules
    /// `inventory`, `spec` and `session`.
    pub fn of_core() -> Self {
        let settings = SchemaSettings::draft2020_12();
        let mut schemas = Self {
            read: settings.clone().for_deserialize().into_generator(),
            written: settings.for_serialize().into_generator(),
            modules: Vec::new(),
            responses: Vec::new(),
        };
        schemas.module("inventory", "What a machine offers to replicas.").takes::<Inventory>();
        schemas.module("spec", "The spec of a service, and its blocks.").takes::<Spec>();
        schemas
            .module("session", "Options, events and reports of a worker's session.")
            .takes::<session::SessionOptions>()
            .takes::<NodeReport>()
            .takes::<session::LogsAnswer>()
            .gives::<session::SessionEvent>()
            .gives::<session::StateView>()
            .gives::<session::PlanView>();
        schemas
            .module("network_map", "The private networks as one node sees them.")
            .gives::<zlayer_scheduler::network_map::NetworkMap>();
        schemas
            .module("coordination", "Locks and values.")
            .takes::<LockRequest>()
            .takes::<zlayer_core::command::HeldLock>()
            .takes::<zlayer_core::command::Condition>()
            .takes::<zlayer_core::command::Write>()
            .takes::<zlayer_core::command::ValueUpdate>()
            .takes::<zlayer_core::state::ValueRead>()
            .gives::<coordination::ValuesPart<coordination::ValueDocument>>()
            .gives::<coordination::LockTurn>()
            .gives::<coordination::LockEnd>();
        schemas
            .module("services", "Requests about services, and their answers.")
            .takes::<ServiceVerb>()
            .takes::<zlayer_requests::ServiceRequest>()
            .takes::<zlayer_requests::ServicesQuery>()
            .takes::<zlayer_requests::ServiceQuery>()
            .takes::<zlayer_requests::LogsQuery>()
            .takes::<zlayer_requests::TablePosition>()
            .gives::<services::ServiceChanged>()
            .gives::<services::ServicesPage>()
            .gives::<services::ServiceDetails>()
            .gives::<services::ServiceView>()
            .gives::<service_watch::ServicesNews>()
            .gives::<service_watch::TablePage>()
            .gives::<service_watch::ReplicasOnNode>()
            .gives::<logs::LogsPart>();
        schemas
            .module("jobs", "Requests about jobs, and their answers.")
            .takes::<zlayer_requests::JobsQuery>()
            .takes::<zlayer_requests::JobQuery>()
            .gives::<zlayer_requests::answers::jobs::JobsPage>()
            .gives::<zlayer_requests::answers::jobs::JobDetails>()
            .gives::<zlayer_requests::answers::jobs::JobView>();
        schemas
            .module("applications", "Requests about applications, and their answers.")
            .takes::<zlayer_scheduler::scheduling::ApplicationRequest>()
            .takes::<zlayer_requests::ApplicationsQuery>()
            .takes::<zlayer_requests::ApplicationQuery>()
            .takes::<zlayer_requests::SourcesQuery>()
            .gives::<zlayer_requests::answers::applications::ApplicationsPage>()
            .gives::<zlayer_requests::answers::applications::ApplicationView>()
            .gives::<zlayer_requests::answers::applications::ApplicationChanged>()
            .gives::<zlayer_requests::answers::applications::SourcesPage>();
        schemas
            .module("commands", "Commands of the control log, and their outcomes.")
            .takes::<Command>()
            .gives::<Outcome>();
        schemas
            .module("queue", "Requests about the queue and about usage, and their answers.")
            .takes::<zlayer_requests::QueueQuery>()
            .takes::<zlayer_requests::AccountingQuery>()
            .gives::<zlayer_requests::answers::queue::QueueView>()
            .gives::<zlayer_requests::answers::queue::UsageReport>();
        schemas
            .module("cluster_load", "The load of the cluster and of its nodes.")
            .gives::<zlayer_requests::answers::load::ClusterLoad>()
            .gives::<zlayer_requests::answers::load::NodeLoads>();
        schemas.add_server_schemas();
        schemas
    }

    fn add_server_schemas(&mut self) {
        self.module("server_options", "Start options of a server.").takes::<ServerOptions>();
        self.module("views", "What a server shows of the control state and of itself.")
            .takes::<zlayer_requests::NodesQuery>()
            .takes::<zlayer_requests::TokensQuery>()
            .takes::<EventsQuery>()
            .gives::<nodes::NodesPage>()
            .gives::<nodes::ObservedView>()
            .gives::<nodes::ClientsPage>()
            .gives::<nodes::EventsPage>()
            .gives::<secrets::TokensPage>()
            .gives::<secrets::TokenNodesPage>()
            .gives::<secrets::ApiTokensPage>()
            .gives::<secrets::CaView>()
            .gives::<zlayer_requests::answers::projects::ProjectViews>()
            .gives::<zlayer_requests::answers::projects::OwnedWork>()
            .gives::<zlayer_requests::answers::projects::Access>()
            .gives::<material::SecretsPage>()
            .gives::<material::MaterialRequest>()
            .gives::<claims::VolumeList>()
            .gives::<claims::RouteList>()
            .gives::<CaWaiting>()
            .gives::<coordination::ValuesPage>()
            .gives::<coordination::LocksPage>()
            .gives::<status::StatusView>();
        self.module("admin", "Administrative requests to the servers, and their answers.")
            .takes::<zlayer_requests::AdminRequest>()
            .gives::<members::BackupTrust>()
            .gives::<zlayer_requests::answers::backup::BackupWork>()
            .takes::<zlayer_core::record::secret::SecretRecord>();
        for response in zlayer_requests::RESPONSE_TYPES {
            self.responses.push((response.request, (response.schema)(&mut self.written)));
        }
        self.module("client", "Options, requests and watches of a client, and their answers.")
            .takes::<ClientOptions>()
            .takes::<ClientRequest>()
            .takes::<Watched>()
            .gives::<client::LockLookup>()
            .gives::<client::NodeDocuments>()
            .gives::<client::UnlistedLanes>()
            .gives::<client::EventsNews>();
    }

    /// Begin a Python module: it gets the types that are added next.
    pub fn module(&mut self, name: &'static str, docstring: &'static str) -> &mut Self {
        self.modules.push((name, docstring, Vec::new()));
        self
    }

    /// Add a type that the core reads. Fields with a default are optional in Python, wherever the
    /// type appears.
    pub fn takes<T: JsonSchema>(&mut self) -> &mut Self {
        self.read.subschema_for::<T>();
        self.gives::<T>()
    }

    /// Add a type that the core writes.
    pub fn gives<T: JsonSchema>(&mut self) -> &mut Self {
        self.written.subschema_for::<T>();
        if let Some((_, _, names)) = self.modules.last_mut() {
            names.push(T::schema_name().into_owned());
        }
        self
    }

    /// Return the modules, and the definition of each type as it is read and as it is written.
    pub fn to_json(&self) -> Value {
        json!({
            "modules": self.modules,
            "responses": self.responses,
            "read": self.read.definitions(),
            "written": self.written.definitions(),
        })
    }
}
