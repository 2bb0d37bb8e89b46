//! How far the services of a release have come.

use super::record::Part;
use crate::rollout::Phase;
use crate::service::{Intent, ServiceRecord};

/// How far a service of a release has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// It rolls out, or waits for its needs.
    Pending,
    /// It has rolled out.
    Done,
    /// It has failed, as the text says after its name.
    Failed(String),
}

impl Part {
    /// Whether a release waits for it. A job counts only through the services that need it.
    pub fn decides(&self) -> bool {
        self.is_changed && !self.spec.is_job()
    }

    /// Whether a service has this declaration. Its number does not tell: restarts and secrets make new versions of it.
    pub fn is_declared_by(&self, service: &ServiceRecord) -> bool {
        service.spec(service.declared()) == Ok(&*self.spec)
    }

    /// Whether an operator has taken all replicas from its service, whose rollout then ends whether or not the version works.
    pub fn is_suspended(&self, service: &ServiceRecord) -> bool {
        service.intent == Intent::Stop || service.wanted == 0 && self.replicas > Some(0)
    }

    /// Judge its service. This reads the record alone, so a new leader comes to the same result at any later time.
    pub fn progress(&self, service: Option<&ServiceRecord>) -> Progress {
        let Some(service) = service.filter(|one| one.intent != Intent::Remove) else {
            return Progress::Failed("was removed".to_owned());
        };
        if !self.is_declared_by(service) {
            return Progress::Failed("was rolled back".to_owned());
        }
        match (service.waiting.as_ref().map(|one| one.needs.failure()), service.rollout.phase) {
            (Some(Some(why)), _) => Progress::Failed(format!("was not started: {why}")),
            (Some(None), _) | (None, Phase::Rolling | Phase::RollingBack) => Progress::Pending,
            (None, Phase::Held(why)) => Progress::Failed(format!("is held, because {why}")),
            (None, Phase::Done | Phase::RolledBack) => Progress::Done,
        }
    }
}
