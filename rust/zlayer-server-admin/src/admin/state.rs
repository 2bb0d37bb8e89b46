//! The server state that admin requests and views use.

use std::sync::Arc;

use tokio::sync::Mutex;
use zlayer_collections::SortedMap;
use zlayer_core::time::MonoMs;
use zlayer_raft::LeaderId;

use super::sign_in_codes::SignInCodes;
use crate::requests::AdminResponse;
use crate::server::artifacts::state::Artifacts;
use crate::server::common::Common;
use crate::server::services::state::Services;
use crate::server::session::state::Sessions;

/// A cached health response, with the leadership that produced it and its expiry time.
type LastHealth = (LeaderId, MonoMs, AdminResponse);

/// The server state that admin requests and views use.
#[derive(Clone)]
pub(crate) struct Admin {
    pub(crate) common: Common,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) services: Arc<Services>,
    pub(crate) artifacts: Arc<Artifacts>,
    pub(super) sign_in_codes: Arc<SignInCodes>,
    /// Cached health responses, by project.
    pub(crate) last_health: Arc<Mutex<SortedMap<Option<String>, LastHealth>>>,
}

impl Admin {
    pub(crate) fn new(services: &Arc<Services>, artifacts: &Arc<Artifacts>) -> Self {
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
