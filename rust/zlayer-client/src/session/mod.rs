//! The worker's session client: keeps one session open with one of the cluster's servers, for as
//! long as it runs.
//!
//! ```text
//!   WorkerSession (thread) ─┐
//!                           ├─ run ── Driver ── Link ── dial (TCP, TLS; frames or HTTP/2)
//!   load swarm (many) ──────┘            │
//!                                     protocol: decides, without a clock or a socket
//! ```

mod artifact_sources;
mod assignments;
mod backoff;
pub(crate) mod channel;
mod compact_link;
mod control;
mod coordination_client;
pub mod dial;
mod direct_connection;
mod direct_pool;
mod driver;
mod error_capturing_io;
mod event;
mod failure;
mod framed_calls;
mod framed_client;
mod framed_response;
mod grpc_link;
mod guest_socket;
mod h2_client;
mod h2_connection;
mod identity;
mod leaving;
mod link;
mod link_event;
mod logs_answer;
mod loop_watchdog;
mod options;
mod outbox;
mod protocol;
mod servers;
mod whole_requests;
mod worker;

pub use assignments::{Assignments, PlanView, Running};
pub(crate) use backoff::Jitter;
pub use control::Control;
pub(crate) use coordination_client::Parts;
pub use dial::{Transport, dial, dial_for_calls};
pub use driver::{Observer, Prepared, run};
pub use event::{SessionEvent, SessionState, SessionStatus};
pub use failure::{Failure, FailureKind};
pub(crate) use framed_calls::LongWatch;
pub(crate) use guest_socket::dial_as_guest;
pub use h2_client::{H2Client, ResponseBody};
pub use h2_connection::{H2Connection, H2ConnectionTask};
pub(crate) use identity::check_caller;
pub use identity::{Identity, Trust};
pub use link::Link;
pub use link_event::LinkEvent;
pub use logs_answer::LogsAnswer;
pub use options::{MachineOptions, SessionOptions, Timing, UsageOptions, parse_server};
pub use protocol::SessionConfig;
pub(crate) use servers::Servers;
pub use whole_requests::WholeRequests;
pub use worker::StateView;
pub use worker::WorkerSession;
pub use zlayer_wire::v1::Resources;
