//! Scenario of an application's releases and rollbacks. Some releases have a crashing service, some
//! supersede a release in progress, and leaders change.
//!
//! * `unit`: once the cluster is quiet, exactly the services of the last good release run, in the
//!   versions that it declares.
//! * `outcome`: a release has succeeded if and only if none of its services crashes.

use std::collections::BTreeMap;

use zlayer_core::application::ReleaseState;
use zlayer_core::command::Outcome;
use zlayer_core::rollout::Phase;
use zlayer_core::service::{Intent, Run, Spec, VersionNote};
use zlayer_core::time::MonoMs;
use zlayer_scheduler::scheduling::{ApplicationRequest, ApplicationVerb, Declaration, Undecided};

use super::cluster::{Checked, Cluster};
use super::worker::Fault;
use crate::Ms;
use crate::services::host;

const APP: &str = "shop";
const NAMES: [&str; 4] = ["api", "mail", "web", "worker"];
/// Time within which a release ends and its services recover.
const SETTLE_MS: Ms = 180_000;

/// The files of a release: for each service, the number of the release that last changed it, and
/// its replica count.
type Files = BTreeMap<String, (u64, u32)>;

/// Run the scenario of a seed; return the number of releases that failed.
pub(super) fn run(cluster: &mut Cluster) -> Checked<u64> {
    (0..cluster.rng.between(1, 3)).for_each(|_| cluster.add_node(host::inventory()));
    let mut good = Vec::<Files>::new();
    let mut failed = 0;
    for round in 1..=4 {
        let last = good.last().cloned().unwrap_or_default();
        if round > 1 && cluster.rng.once_in(3) {
            let overtaken = edited(cluster, &last, round + 100);
            send_request(cluster, release_verb(&overtaken))?;
            // Wait for less time than any rollout takes, so that the next release supersedes this
            // one.
            (0..cluster.rng.between(0, 5)).try_for_each(|_| cluster.step())?;
        }
        let files = edited(cluster, &last, round);
        send_request(cluster, release_verb(&files))?;
        let changed: Vec<&String> = files.keys().filter(|name| files[*name].0 == round).collect();
        let crashes = round > 1 && cluster.rng.once_in(2);
        if crashes {
            let name = changed[cluster.rng.below(changed.len() as u64) as usize];
            let service = cluster.journal.state().service(name).ok_or(("unit", name.clone()))?;
            let (service, version) = (Some(service.id), service.declared());
            let run_ms = Some(cluster.rng.between(0, 10) * 100);
            cluster.fault = Fault { version, service, run_ms, ..Fault::default() };
            cluster.facts.push((cluster.now, format!("{name} crashes")));
            failed += 1;
        } else {
            good.push(files);
        }
        settle(cluster, crashes, good.last())?;
        cluster.fault = Fault::default();
    }
    // Each good release has changed something, so the rollback goes to the one before.
    if let [.., former, _] = &good[..] {
        let app = cluster.journal.state().application(APP);
        let to = app.and_then(|app| app.successes().nth(1)).map(|release| release.number);
        send_request(cluster, ApplicationVerb::RollBack { to })?;
        settle(cluster, false, Some(former))?;
    }
    Ok(failed)
}

/// Change, add and remove services; at least one is changed or new.
fn edited(cluster: &mut Cluster, files: &Files, number: u64) -> Files {
    let mut files = files.clone();
    let rng = &mut cluster.rng;
    let always_changed = rng.below(NAMES.len() as u64) as usize;
    for (index, name) in NAMES.into_iter().enumerate() {
        if index == always_changed || rng.once_in(2) {
            files.insert(name.to_owned(), (number, rng.between(1, 2) as u32));
        } else if rng.once_in(4) {
            files.remove(name);
        }
    }
    files
}

fn release_verb(files: &Files) -> ApplicationVerb {
    let declare = |(name, (number, replicas)): (&String, &(u64, u32))| {
        let mut spec = Spec::new(Run::Exec(vec![number.to_string()]));
        spec.update.healthy_for_ms = 3_000;
        Declaration { name: name.clone(), replicas: Some(*replicas), spec: Box::new(spec) }
    };
    let declarations = files.iter().map(declare).collect();
    ApplicationVerb::Release { declarations, note: VersionNote::default(), prune: true }
}

fn send_request(cluster: &mut Cluster, verb: ApplicationVerb) -> Checked {
    let name = APP.to_owned();
    let actor = String::new();
    let request = ApplicationRequest {
        name,
        verb,
        actor,
        user: None,
        is_admin: false,
        force: false,
        dry_run: false,
        submission: None,
    };
    let decision = loop {
        cluster.step()?;
        let now = MonoMs(cluster.now);
        match cluster.planner.decide_application(cluster.journal.state(), &request, now) {
            Ok(decision) => break decision,
            Err(Undecided::Busy) => {}
            Err(Undecided::Refused(refusal)) => {
                return Err(("progress", format!("refused: {refusal}")));
            }
        }
    };
    cluster.facts.push((cluster.now, "a release begins".to_owned()));
    match cluster.journal.apply(cluster.now, decision.command) {
        Outcome::Written { .. } => Ok(()),
        outcome => Err(("progress", format!("the log refuses: {outcome:?}"))),
    }
}

/// Step until the newest release has ended and the cluster is quiet, and check the result against
/// the machines.
fn settle(cluster: &mut Cluster, crashes: bool, expected: Option<&Files>) -> Checked {
    let end = cluster.now + SETTLE_MS;
    let election = cluster.now + cluster.rng.between(1, 80) * 100;
    let state = loop {
        if cluster.now == election {
            cluster.journal.recover().map_err(|error| ("unit", error))?;
            cluster.elect();
        }
        cluster.step()?;
        // An entry may be lost or delivered twice.
        for command in cluster.planner.release_ends(cluster.journal.state()) {
            for _ in 0..cluster.rng.below(3) {
                cluster.journal.apply(cluster.now, command.clone());
            }
        }
        let state = cluster.journal.state();
        let newest = state.application(APP).and_then(|app| app.newest());
        let is_quiet = state.services_after("").all(|service| {
            let has_ended = matches!(service.rollout.phase, Phase::Done | Phase::RolledBack);
            has_ended
                && service.intent == Intent::Run
                && service.replicas().count() == service.wanted as usize
        });
        let ended = newest.filter(|newest| newest.ended_ms.is_some());
        match ended.map(|newest| newest.state.clone()) {
            Some(state) if (state == ReleaseState::Succeeded) == crashes => {
                return Err(("outcome", format!("{state:?}, and a service crashes: {crashes}")));
            }
            Some(state) if is_quiet && working(cluster).as_ref() == expected => break state,
            _ if cluster.now > end => {
                return Err(("unit", format!("{:?} works, not {expected:?}", working(cluster))));
            }
            _ => {}
        }
    };
    cluster.facts.push((cluster.now, format!("{state:?}")));
    Ok(())
}

/// Return what actually works on the machines; `None` if a replica does not work, or a service runs
/// several versions.
fn working(cluster: &Cluster) -> Option<Files> {
    let mut files = Files::new();
    for service in cluster.journal.state().services_after("") {
        for (_, replica) in service.replicas() {
            let (worker, _) = cluster.workers.get(&replica.grant.node)?;
            let Run::Exec(argv) = &service.spec(replica.version).ok()?.run else { return None };
            let number = argv.first()?.parse().ok()?;
            let (first, count) = files.entry(service.name.clone()).or_insert((number, 0));
            if *first != number || !worker.working.contains(&replica.fence) {
                return None;
            }
            *count += 1;
        }
    }
    Some(files)
}
