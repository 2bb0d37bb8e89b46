//! Requests between the servers, at both ends.
//!
//! | file | holds |
//! |---|---|
//! | `transport` | the trait that carries opaque bytes to another server |
//! | `envelope` | the frame of a request and of an answer |
//! | `messages` | the bodies of requests and answers |
//! | `refusal` | why a server refuses a request |
//! | `peer_client` | sends a request, reads the answer |
//! | `acknowledged` | what the other servers have acknowledged while this one leads |
//! | `network` | openraft's network, over `peer_client` |
//! | `commit_carrier` | tells followers what is committed along with the next entries |
//! | `unanswered` | the requests that wait for answers, so that a late answer confirms no later time |
//! | `catch_up` | the pace of entries to a server that is far behind |
//! | `retry` | delays between attempts to reach a server that does not answer |
//! | `rpc_server` | checks and answers the requests of other servers |
//! | `leader_loss` | an election at once when the leader's process is gone |
//! | `snapshot_receiver` | a snapshot that arrives piece by piece |

pub(crate) mod acknowledged;
mod catch_up;
mod commit_carrier;
pub(crate) mod envelope;
pub(crate) mod leader_loss;
pub(crate) mod messages;
pub(crate) mod network;
pub(crate) mod peer_client;
pub(crate) mod refusal;
pub(crate) mod retry;
pub(crate) mod rpc_server;
pub(crate) mod snapshot_receiver;
pub(crate) mod transport;
mod unanswered;
