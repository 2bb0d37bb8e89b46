//! Progress of the services of a release.

use super::record::Part;
use crate::rollout::Phase;
use crate::service::{Intent, ServiceRecord};

/// Progress of one service of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The service is rolling out, or waiting for its dependencies.
    Pending,
    /// The service has rolled out.
    Done,
    /// The service has failed. The text completes a sentence that starts with the service's name.
    Failed(String),
}

impl Part {
    /// Whether the release's outcome depends on this part, which is true for a service that the
    /// release changed. A job affects the outcome only through the services that depend on the job.
    pub fn decides(&self) -> bool {
        self.is_changed && !self.spec.is_job()
    }

    /// Whether the service runs this part's spec. Version numbers cannot show that, because
    /// restarts and secret changes create new versions of the same spec.
    pub fn is_declared_by(&self, service: &ServiceRecord) -> bool {
        service.spec(service.declared()) == Ok(&*self.spec)
    }

    /// Whether an operator has stopped the service or scaled it to zero. Its rollout then ends
    /// whether or not the version works.
    pub fn is_suspended(&self, service: &ServiceRecord) -> bool {
        service.intent == Intent::Stop || service.wanted == 0 && self.replicas > Some(0)
    }

    /// Return the rollout progress of the service that this part declares. The result depends only
    /// on the service's record, so a new leader comes to the same result at any later time.
    pub fn progress(&self, service: Option<&ServiceRecord>) -> Progress {
        let Some(service) = service.filter(|service| service.intent != Intent::Remove) else {
            return Progress::Failed("was removed".to_owned());
        };
        if !self.is_declared_by(service) {
            return Progress::Failed("was rolled back".to_owned());
        }
        match (
            service.waiting.as_ref().map(|waiting| waiting.needs.failure()),
            service.rollout.phase,
        ) {
            (Some(Some(reason)), _) => Progress::Failed(format!("was not started: {reason}")),
            (Some(None), _) | (None, Phase::Rolling | Phase::RollingBack) => Progress::Pending,
            (None, Phase::Held(reason)) => Progress::Failed(format!("is held, because {reason}")),
            (None, Phase::Done | Phase::RolledBack) => Progress::Done,
        }
    }
}
