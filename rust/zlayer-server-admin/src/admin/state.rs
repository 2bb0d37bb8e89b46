//! The server state that admin requests and views use.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::Mutex;
use zlayer_core::time::MonoMs;
use zlayer_raft::LeaderId;
use zlayer_requests::AdminResponse;
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::session::state::Sessions;

use super::sign_in_codes::SignInCodes;
use crate::artifacts::state::Artifacts;
use crate::services::state::Services;

/// A cached health response, with the leadership that produced it and its expiry time.
type LastHealth = (LeaderId, MonoMs, AdminResponse);

/// The server state that admin requests and views use.
#[derive(Clone)]
pub struct Admin {
    /// The state that all parts of a server share.
    pub common: Common,
    /// The workers' sessions.
    pub sessions: Arc<Sessions>,
    /// The planner and the feed of services.
    pub services: Arc<Services>,
    /// The stored artifacts.
    pub artifacts: Arc<Artifacts>,
    pub(super) sign_in_codes: Arc<SignInCodes>,
    /// Cached health responses, by project.
    pub(crate) last_health: Arc<Mutex<BTreeMap<Option<String>, LastHealth>>>,
}

impl Admin {
    /// Combine the parts that admin requests need.
    pub fn new(services: &Arc<Services>, artifacts: &Arc<Artifacts>) -> Self {
        Self {
            common: services.common.clone(),
            sessions: Arc::clone(&services.sessions),
            services: Arc::clone(services),
            artifacts: Arc::clone(artifacts),
            sign_in_codes: Arc::default(),
            last_health: Arc::default(),
        }
    }
}
