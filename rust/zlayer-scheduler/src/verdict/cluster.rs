//! The health of the cluster, combined from the verdicts on its servers, nodes, services and jobs.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use zlayer_core::access::scope::Scope;
use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::names::qualified::project_of;
use zlayer_core::record::{Liveness, NodeId, NodeRecord};

use super::backups::BackupSummary;
use super::health::HealthState::{self, Degraded, Down, Unknown};
use super::health::{Verdict, counted};
use super::job::JobFacts;
use super::node::NodeFacts;
use super::server::ServerFacts;
use super::service::ServiceFacts;

/// Maximum number of findings listed per kind, about a screenful in all. The rest are only
/// counted.
const LISTED_MAX: usize = 5;

/// Label under which stalled nodes are counted.
const STALLED: &str = "stalled";

/// What a finding is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)] // The names say it.
pub enum Subject {
    Server,
    Node,
    Service,
    Job,
}

/// The verdict on one part of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Finding {
    /// What it is about.
    pub kind: Subject,
    /// Id of the node or server; null for a service or job.
    pub id: Option<NodeId>,
    /// Name of the server, node, service or job.
    pub name: String,
    /// Health of the server, node, service or job.
    pub verdict: Verdict,
}

/// The health of the cluster, and what needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterHealth {
    /// `ok`, `degraded`, `down` without a leader, or `unknown`.
    pub verdict: Verdict,
    /// The parts of the verdict's reason, in a few words each.
    pub alarms: Vec<String>,
    /// Parts that are neither `ok` nor `stopped`, and services whose published ports have moved: up
    /// to five of each kind, alarms and the worst first.
    pub findings: Vec<Finding>,
    /// For each kind, the number of findings that are not listed.
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, u64>"))]
    pub omitted: BTreeMap<Subject, u64>,
    /// For each kind, the number of alarms.
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, u64>"))]
    pub alarm_counts: BTreeMap<Subject, u64>,
    /// Number of nodes with each health.
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, u64>"))]
    pub nodes: BTreeMap<HealthState, u64>,
    /// Number of nodes that are stalled. A leader of a release before 0.4.0 does not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes_stalled: Option<u64>,
    /// Every server; empty unless the leader has answered.
    pub servers: Vec<Finding>,
    /// Number of servers that answer the leader, itself included; null unless the leader has
    /// answered.
    pub servers_answering: Option<usize>,
    /// Number of further voters that may fail without the loss of the quorum; null if it is
    /// unknown, or there is no vote.
    pub can_lose: Option<usize>,
    /// The scheduled backups; left out if the leader knows of no server with a schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<BackupSummary>,
    /// Whether a leader has given this verdict.
    pub by_leader: bool,
    /// Whether the leader runs a release before 0.2.0, which gives no verdicts.
    pub is_leader_older: bool,
}

/// Facts about the cluster as a whole.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterFacts {
    /// Whether the hold on mass expiry is in force.
    pub is_expiry_held: bool,
    /// In mode `static`, all nodes that are regarded as the leader, if there are several.
    pub leaders: BTreeSet<NodeId>,
    /// In mode `static`, the nodes have different lists of peers.
    pub do_peers_differ: bool,
    /// Id and address of each server that has enrolled, and has not been reached.
    pub joining: Vec<(NodeId, String)>,
}

impl ClusterFacts {
    fn alarms(&self) -> Vec<String> {
        let mut alarms = Vec::new();
        if self.is_expiry_held {
            alarms.push("expiry is held: more leases came due at once than is plausible".into());
        }
        if self.leaders.len() > 1 {
            let ids: Vec<String> = self.leaders.iter().map(u64::to_string).collect();
            let ids = ids.join(" and ");
            alarms.push(format!("the network is partitioned: nodes {ids} each lead a partition"));
        }
        if self.do_peers_differ {
            alarms.push("a change of cluster.peers is under way".into());
        }
        let joining = self.joining.iter();
        alarms.extend(joining.map(|(id, address)| {
            format!("server {id} has enrolled and is not reached at {address}")
        }));
        alarms
    }

    /// Judge a cluster in which this server finds no leader.
    pub fn without_leader(&self) -> ClusterHealth {
        self.without_survey(Down, "there is no leader")
    }

    /// Judge a cluster whose leader does not answer this server.
    pub fn without_answer(&self) -> ClusterHealth {
        self.without_survey(Unknown, "the leader does not answer")
    }

    fn without_survey(&self, health: HealthState, reason: &str) -> ClusterHealth {
        let mut alarms = self.alarms();
        alarms.insert(0, reason.to_owned());
        ClusterHealth::new(health, alarms)
    }
}

impl ClusterHealth {
    fn new(health: HealthState, alarms: Vec<String>) -> Self {
        Self {
            verdict: Verdict {
                alarm: !alarms.is_empty(),
                ..Verdict::notice(health, alarms.join(", "))
            },
            alarms,
            findings: Vec::new(),
            omitted: BTreeMap::new(),
            alarm_counts: BTreeMap::new(),
            nodes: BTreeMap::new(),
            nodes_stalled: None,
            servers: Vec::new(),
            servers_answering: None,
            can_lose: None,
            backups: None,
            by_leader: false,
            is_leader_older: false,
        }
    }
}

/// The leader's summary of every part of the cluster. Its size does not grow with the nodes,
/// services and jobs.
#[derive(Debug)]
pub struct Survey {
    /// The worst findings of each kind, each with its headline.
    worst: BTreeMap<Subject, Vec<(Finding, String)>>,
    /// Number of nodes with an alarm, by label.
    node_alarms: BTreeMap<&'static str, u64>,
    /// Kinds that have alarms in more than one project.
    widespread: BTreeSet<Subject>,
    /// Whether any alarm has a health other than `unknown`.
    is_certain: bool,
    /// The counts so far.
    sums: ClusterHealth,
    /// The scope in which headlines name services and jobs.
    scope: Scope,
}

impl Survey {
    /// Start a survey with the servers.
    pub fn new(servers: &[ServerFacts]) -> Self {
        let mut survey = Self {
            worst: BTreeMap::new(),
            node_alarms: BTreeMap::new(),
            widespread: BTreeSet::new(),
            is_certain: false,
            sums: ClusterHealth::new(HealthState::Ok, Vec::new()),
            scope: Scope::All,
        };
        for server in servers {
            let id = Some(server.id);
            let name = server.name.clone();
            let verdict = server.verdict();
            survey.add_finding(Subject::Server, (id, &name), verdict.clone(), || server.headline());
            survey.sums.servers.push(Finding { kind: Subject::Server, id, name, verdict });
            if let Some(report) = &server.backups {
                survey.sums.backups.get_or_insert_default().add(server.id, report);
            }
        }
        let count = |matches: fn(&ServerFacts) -> bool| {
            servers.iter().filter(|server| matches(server)).count()
        };
        let voters = count(|server| server.is_voter);
        survey.sums.servers_answering = Some(count(ServerFacts::answers));
        survey.sums.can_lose =
            (voters > 0).then(|| count(ServerFacts::can_lead).saturating_sub(voters / 2 + 1));
        survey
    }

    /// Show the names of services and jobs as seen from this scope.
    #[must_use]
    pub fn within(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// Add a node.
    pub fn node(&mut self, record: &NodeRecord, facts: &NodeFacts) {
        let verdict = facts.verdict(record);
        *self.sums.nodes.entry(verdict.health).or_default() += 1;
        // A server that is a node too has one disk, and is listed once.
        let is_same = |server: &Finding| {
            server.id == Some(record.id)
                && server.verdict.health == verdict.health
                && server.verdict.reason.starts_with(&verdict.reason)
        };
        if verdict.alarm && self.sums.servers.iter().any(is_same) {
            return;
        }
        if verdict.alarm {
            let label = match record.liveness {
                Liveness::Suspect => "Suspect",
                Liveness::Unreachable => "Unreachable",
                _ if verdict.health == Unknown => "not connected to the leader",
                _ if facts.stall.is_some() => STALLED,
                _ if record.dispute().is_some() => "claimed by two machines",
                _ => "with a full disk",
            };
            *self.node_alarms.entry(label).or_default() += 1;
        }
        self.add_finding(Subject::Node, (Some(record.id), &record.name), verdict, String::new);
    }

    /// Add a service.
    pub fn service(&mut self, name: &str, facts: &ServiceFacts) {
        let verdict = facts.verdict();
        let health = verdict.health;
        let shown = self.scope.show(name);
        let headline = || format!("service {shown} {}", facts.headline(health));
        self.add_finding(Subject::Service, (None, name), verdict, headline);
    }

    /// Add a job. A failed one-off command is left out, because its user has seen how it ended.
    pub fn job(&mut self, name: &str, facts: &JobFacts) {
        let (verdict, _) = facts.verdict();
        let health = verdict.health;
        if !facts.is_temporary || health == Down || verdict.alarm {
            let shown = self.scope.show(name);
            let headline = || format!("job {shown} {}", facts.headline(health));
            self.add_finding(Subject::Job, (None, name), verdict, headline);
        }
    }

    fn add_finding(
        &mut self,
        kind: Subject,
        (id, name): (Option<NodeId>, &str),
        verdict: Verdict,
        headline: impl FnOnce() -> String,
    ) {
        let has_notice = kind == Subject::Service
            && verdict.health == HealthState::Ok
            && !verdict.reason.is_empty();
        if verdict.health >= HealthState::Ok && !has_notice {
            return;
        }
        if verdict.alarm {
            *self.sums.alarm_counts.entry(kind).or_default() += 1;
            self.is_certain |= verdict.health != Unknown;
        }
        let rank = |verdict: &Verdict| (!verdict.alarm, verdict.health);
        let listed = self.worst.entry(kind).or_default();
        if let Some((first, _)) = listed.first().filter(|(first, _)| first.verdict.alarm)
            && verdict.alarm
            && project_of(&first.name) != project_of(name)
        {
            self.widespread.insert(kind);
        }
        let position = listed.partition_point(|(known, _)| rank(&known.verdict) <= rank(&verdict));
        if listed.len() == LISTED_MAX {
            *self.sums.omitted.entry(kind).or_default() += 1;
        }
        if position < LISTED_MAX {
            listed.insert(
                position,
                (Finding { kind, id, name: name.to_owned(), verdict }, headline()),
            );
            listed.truncate(LISTED_MAX);
        }
    }

    /// Judge the cluster.
    pub fn finish(self, facts: &ClusterFacts) -> ClusterHealth {
        let Self { worst, node_alarms, widespread, is_certain, sums, .. } = self;
        let nodes_stalled = Some(node_alarms.get(STALLED).copied().unwrap_or(0));
        let node_texts = node_alarms.into_iter().map(|(label, count)| match label {
            "Suspect" | "Unreachable" => format!("{count} {label}"),
            _ => format!("{} {label}", counted(count, "node")),
        });
        let cluster_alarms = facts.alarms();
        let is_certain = is_certain || !cluster_alarms.is_empty();
        let mut alarms: Vec<String> = node_texts.chain(cluster_alarms).collect();
        let mut findings = Vec::new();
        let mut advice = Vec::new();
        for (kind, listed) in worst {
            let verb = match kind {
                Subject::Server => Some(AdviceVerb::RaftPeers),
                Subject::Node => None,
                Subject::Service if widespread.contains(&kind) => Some(AdviceVerb::ServiceLsAll),
                Subject::Job if widespread.contains(&kind) => Some(AdviceVerb::JobLsAll),
                Subject::Service => Some(AdviceVerb::ServiceLs),
                Subject::Job => Some(AdviceVerb::JobLs),
            };
            let list =
                verb.zip(listed.first()).map(|(verb, first)| Advice::new(verb, &first.0.name));
            let mut unnamed = sums.alarm_counts.get(&kind).copied().unwrap_or(0);
            for (finding, headline) in listed {
                if finding.verdict.alarm && list.is_some() {
                    alarms.push(headline);
                    unnamed -= 1;
                }
                findings.push(finding);
            }
            if let Some(list) = list.filter(|_| unnamed > 0) {
                alarms.push(format!("{unnamed} more in {list}"));
                advice.push(list);
            }
        }
        findings.sort_by_key(|finding| (!finding.verdict.alarm, finding.verdict.health));
        let health = match (alarms.is_empty(), is_certain) {
            (true, _) => HealthState::Ok,
            (false, true) => Degraded,
            (false, false) => Unknown,
        };
        let ClusterHealth { verdict, alarms, .. } = ClusterHealth::new(health, alarms);
        let verdict = Verdict { advice, ..verdict };
        ClusterHealth { verdict, alarms, findings, nodes_stalled, by_leader: true, ..sums }
    }
}
