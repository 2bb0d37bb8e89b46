//! What an operator needs to know about a backup, before and after restoring it.

use std::collections::BTreeMap;

use serde::Serialize;
use zlayer_core::service::calendar::missed_firing_until;
use zlayer_core::service::volume_name;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_net::clock::Clock;

/// What the services and jobs of a backup need, and what a restore may repeat or leave out.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupWork {
    /// Names of the services and jobs that use each stored artifact, by its SHA-256.
    artifacts: BTreeMap<String, Vec<String>>,
    /// Jobs with a run that had not ended.
    unfinished: Vec<String>,
    /// Jobs whose schedule has come due since the backup, each with the first missed time.
    due: BTreeMap<String, UnixMs>,
    /// Named volumes of all projects, by qualified name. The backup has their records, and none of
    /// their data.
    volumes: Vec<String>,
}

impl BackupWork {
    /// Collect this information from the state of a backup.
    pub fn of(state: &State) -> Self {
        let mut work = Self::default();
        let now = Clock::unix();
        for service in state.services_after("") {
            for (sha256, _) in service.stored_artifacts() {
                let users = work.artifacts.entry(sha256.to_owned()).or_default();
                users.push(service.name.clone());
                users.dedup();
            }
            let Some(job) = &service.job else { continue };
            work.unfinished.extend(job.unfinished().next().map(|_| service.name.clone()));
            let due = missed_firing_until(service, now).and(job.next_run_ms);
            work.due.extend(due.map(|at| (service.name.clone(), at)));
        }
        for app in state.applications() {
            for (member, (sha256, _)) in app.stored_artifacts() {
                let users = work.artifacts.entry(sha256.to_owned()).or_default();
                let user = zlayer_core::names::qualified::sibling(&app.name, member);
                if !users.contains(&user) {
                    users.push(user);
                }
            }
        }
        for (service, slot, volumes) in state.volumes().slots() {
            work.volumes.extend(volumes.names.keys().map(|name| volume_name(service, slot, name)));
        }
        work
    }
}
