//! The parts of a server that requests and views work with.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::Mutex;
use zlayer_core::time::MonoMs;
use zlayer_raft::LeaderId;

use super::sign_in_codes::SignInCodes;
use crate::requests::AdminResponse;
use crate::server::artifacts::state::Artifacts;
use crate::server::common::Common;
use crate::server::services::state::Services;
use crate::server::session::state::Sessions;

/// A verdict, after the leadership that gave it and the time until which it is used again.
type LastHealth = (LeaderId, MonoMs, AdminResponse);

/// The parts of a server that requests and views work with.
#[derive(Clone)]
pub(crate) struct Admin {
    pub(crate) common: Common,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) services: Arc<Services>,
    pub(crate) artifacts: Arc<Artifacts>,
    pub(super) sign_in_codes: Arc<SignInCodes>,
    /// The last verdict on the cluster, by the project that asked.
    pub(crate) last_health: Arc<Mutex<BTreeMap<Option<String>, LastHealth>>>,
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
