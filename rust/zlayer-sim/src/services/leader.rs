//! Model of the leader: the core's planner, and its decisions that are not committed yet.

use std::collections::{BTreeMap, VecDeque};

use zlayer_core::record::NodeId;
use zlayer_scheduler::scheduling::{Decision, NodeReport, Planner};

use crate::Ms;

/// Longest time from a decision to its entry in the log.
pub(super) const COMMIT_MS_MAX: Ms = 2_000;

/// A decision that is not committed yet.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) due: Ms,
    pub(super) decision: Decision,
    /// The leader will not learn the outcome, so the decision is sent again.
    pub(super) is_outcome_unknown: bool,
}

/// The current leader.
#[derive(Debug, Default)]
pub(super) struct Leader {
    pub(super) planner: Planner,
    pub(super) proposals: VecDeque<Proposal>,
    /// Reports in flight to the leader: the newest of each node, with its arrival time.
    pub(super) reports: BTreeMap<NodeId, (Ms, NodeReport)>,
}

impl Leader {
    /// Take the reports that have arrived.
    pub(super) fn arrived(&mut self, now: Ms) -> Vec<(NodeId, NodeReport)> {
        let due = |(node, (at, _)): (&NodeId, &(Ms, NodeReport))| (*at <= now).then_some(*node);
        let nodes: Vec<NodeId> = self.reports.iter().filter_map(due).collect();
        let take = |node| self.reports.remove(&node).map(|(_, report)| (node, report));
        nodes.into_iter().filter_map(take).collect()
    }

    /// Queue a decision; the log keeps the order.
    pub(super) fn propose(&mut self, due: Ms, decision: Decision, is_outcome_unknown: bool) {
        let due = self.proposals.back().map_or(due, |last| last.due.max(due));
        self.proposals.push_back(Proposal { due, decision, is_outcome_unknown });
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use zlayer_core::command::Command;
    use zlayer_core::record::Liveness;
    use zlayer_core::resources::Allocation;
    use zlayer_core::rollout::Stage;
    use zlayer_core::service::{NewReplica, Run, ServiceStep, ServiceVerb, Spec};
    use zlayer_core::time::MonoMs;
    use zlayer_scheduler::scheduling::{ReplicaState, ReplicaStatus, ServiceRequest};

    use super::*;
    use crate::journal::Journal;

    /// A control state with one replica on one node.
    fn one_replica() -> (Journal, NodeId) {
        let mut journal = Journal::new();
        journal.apply(1, Command::RaiseFeatureLevel { to: zlayer_core::feature_level::MAX });
        let (jti, token) = journal.token(1);
        journal.apply(1, token);
        let node = journal.enrol(1, &jti, 1).unwrap();
        let spec = Box::new(Spec::new(Run::Python("a:b".into())));
        let grant = Allocation { node, ports: Vec::new(), devices: Vec::new(), share: None };
        let start = vec![NewReplica { slot: 0, version: 1, grant }];
        journal.apply(
            1,
            Command::ChangeService {
                name: "web".into(),
                if_revision: 0,
                verb: Some(ServiceVerb::Apply { replicas: Some(1), spec }),
                step: Box::new(ServiceStep { start, ..ServiceStep::default() }),
            },
        );
        (journal, node)
    }

    fn report(state: ReplicaState) -> NodeReport {
        let status = ReplicaStatus {
            fence: 1,
            state,
            restarts: 0,
            detail: String::new(),
            cause: None,
            successor: None,
        };
        NodeReport { replicas: vec![status], ..NodeReport::default() }
    }

    #[test]
    fn a_report_counts_even_if_it_precedes_the_commit_of_the_workers_return() {
        let (mut journal, node) = one_replica();
        let reports = [(node, report(ReplicaState::Healthy))];
        let mut planner = Planner::default();
        journal.set_liveness(1, node, Liveness::Ready);
        planner.take_reports(journal.state(), MonoMs(1_000), &reports);
        journal.set_liveness(1, node, Liveness::Unreachable);
        planner.take_reports(journal.state(), MonoMs(9_000), &reports);
        journal.set_liveness(1, node, Liveness::Ready);
        planner.follow(journal.state(), MonoMs(9_100));
        assert!(matches!(planner.fleet().view.replicas[&1].stage, Stage::Healthy { .. }));
        assert_eq!(planner.take_due(journal.state(), MonoMs(9_100)).len(), 1, "nothing is awaited");
    }

    /// Run the planner on the service; return the time from which the replica's start deadline
    /// counts.
    fn start_of_deadline(planner: &mut Planner, journal: &Journal, at: Ms) -> Ms {
        let name = "web".into();
        let verb = ServiceVerb::Scale { replicas: 1 };
        let actor = String::new();
        let request = ServiceRequest {
            name,
            verb,
            actor,
            user: None,
            is_admin: false,
            force: false,
            dry_run: true,
            if_revision: None,
            submission: None,
        };
        planner.follow(journal.state(), MonoMs(at));
        let draft = planner.draft(journal.state(), &request, MonoMs(at)).unwrap();
        if let Some(decision) = planner.decide(draft, MonoMs(at)) {
            planner.undone(&decision);
        }
        planner.fleet().view.replicas[&1].placed.0
    }

    #[test]
    fn no_deadline_runs_while_a_worker_is_out_of_contact() {
        let (mut journal, node) = one_replica();
        journal.set_liveness(1, node, Liveness::Ready);
        let mut planner = Planner::default();
        planner.follow(journal.state(), MonoMs(0));
        assert_eq!(start_of_deadline(&mut planner, &journal, 1_000), 1_000);
        assert_eq!(start_of_deadline(&mut planner, &journal, 2_000), 2_000, "it has not reported");
        let starting = [(node, report(ReplicaState::Starting))];
        planner.take_reports(journal.state(), MonoMs(3_000), &starting);
        assert_eq!(start_of_deadline(&mut planner, &journal, 4_000), 3_000);
        journal.set_liveness(1, node, Liveness::Suspect);
        assert_eq!(start_of_deadline(&mut planner, &journal, 5_000), 5_000);
        journal.set_liveness(1, node, Liveness::Ready);
        assert_eq!(start_of_deadline(&mut planner, &journal, 6_000), 6_000);
        assert_eq!(start_of_deadline(&mut planner, &journal, 7_000), 6_000);
    }

    #[test]
    fn a_replica_that_its_worker_stopped_unasked_is_replaced() {
        let (mut journal, node) = one_replica();
        let inventory = Some(crate::services::host::inventory());
        journal.apply(1, Command::NoteInventory { node_id: node, inventory });
        journal.set_liveness(1, node, Liveness::Ready);
        let mut planner = Planner::default();
        let take = |planner: &mut Planner, at, state| {
            planner.take_reports(journal.state(), MonoMs(at), &[(node, report(state))]);
            planner.fleet().view.replicas[&1].stage
        };
        assert!(matches!(take(&mut planner, 1, ReplicaState::Stopping), Stage::Stopping { .. }));
        assert!(matches!(take(&mut planner, 2, ReplicaState::Healthy), Stage::Healthy { .. }));
        take(&mut planner, 3, ReplicaState::Stopping);
        take(&mut planner, 4, ReplicaState::Ended);
        let drafts = planner.take_due(journal.state(), MonoMs(5));
        let mut decisions = drafts.into_iter().filter_map(|draft| planner.decide(draft, MonoMs(5)));
        let Command::ChangeService { step, .. } = decisions.next().unwrap().command else {
            panic!("another command");
        };
        assert_eq!((step.forget, step.start.len()), (vec![1], 1));
    }

    #[test]
    fn a_new_leader_accepts_a_change_without_reports_and_stops_only_surplus_replicas() {
        let (mut journal, node) = one_replica();
        let inventory = Some(crate::services::host::inventory());
        journal.apply(1, Command::NoteInventory { node_id: node, inventory });
        journal.set_liveness(1, node, Liveness::Ready);
        for (verb, starts, stops) in [
            (ServiceVerb::Scale { replicas: 2 }, 1, 0),
            (ServiceVerb::Scale { replicas: 0 }, 0, 1),
            (ServiceVerb::Restart, 0, 0),
        ] {
            let mut planner = Planner::default();
            planner.follow(journal.state(), MonoMs(0));
            let name = "web".into();
            let actor = String::new();
            let request = ServiceRequest {
                name,
                verb,
                actor,
                user: None,
                is_admin: false,
                force: false,
                dry_run: false,
                if_revision: None,
                submission: None,
            };
            assert!(planner.draft(journal.state(), &request, MonoMs(100)).is_err());
            let draft = planner.draft(journal.state(), &request, MonoMs(600)).unwrap();
            let Decision { change, service, .. } = planner.decide(draft, MonoMs(600)).unwrap();
            assert_eq!((change.start.len(), change.stop.len()), (starts, stops), "{request:?}");
            assert!(change.rollout.is_same_record(&service.rollout));
        }
    }

    #[test]
    fn a_stop_counts_even_if_it_completes_before_the_planner_sees_its_commit() {
        let (mut journal, node) = one_replica();
        journal.set_liveness(1, node, Liveness::Ready);
        let mut planner = Planner::default();
        let healthy = [(node, report(ReplicaState::Healthy))];
        planner.take_reports(journal.state(), MonoMs(1), &healthy);
        let request = ServiceRequest {
            name: "web".into(),
            verb: ServiceVerb::Remove,
            actor: String::new(),
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        let draft = planner.draft(journal.state(), &request, MonoMs(2)).unwrap();
        let stop = planner.decide(draft, MonoMs(2)).unwrap();
        journal.apply(1, stop.command.clone());
        let revision = journal.state().assignments(node).unwrap().revision();
        let done = NodeReport { revision, ..NodeReport::default() };
        planner.take_reports(journal.state(), MonoMs(3), &[(node, done)]);
        planner.committed(&stop, journal.state(), MonoMs(4));
        let drafts = planner.take_due(journal.state(), MonoMs(5));
        let mut decisions = drafts.into_iter().filter_map(|draft| planner.decide(draft, MonoMs(5)));
        let Command::ChangeService { step, .. } = decisions.next().unwrap().command else {
            panic!("another command");
        };
        assert_eq!(step.forget, [1]);
    }
}
