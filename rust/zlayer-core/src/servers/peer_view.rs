//! What a node in mode `static` has learned about its peers by probing them, and what that allows
//! it to do.
//!
//! Times are those since the start of the node's process.

use std::collections::BTreeMap;

use crate::record::NodeId;
use crate::time::MonoMs;

/// Upper bound of the probe timeout in milliseconds, whatever the probe interval. A slower node is
/// of no use.
const ANSWER_LIMIT_MS: u64 = 3_000;

/// Lower bound of the probe timeout in milliseconds, enough for a handshake on a busy machine.
const ANSWER_LIMIT_MIN_MS: u64 = 1_000;

/// Minimum spacing of two regular probes, in percent of the interval. It is below 100 because
/// timers fire late by varying amounts.
const PROBE_SPACING_PERCENT: u64 = 95;

/// The settings that all nodes in mode `static` share, from one node's point of view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaticRules {
    /// Id of the node itself.
    pub own: NodeId,
    /// Ids of the other nodes.
    pub others: Vec<NodeId>,
    /// Time between two probes of a node, milliseconds.
    pub interval_ms: u64,
    /// Time without a healthy response after which a node counts as failed, milliseconds.
    pub threshold_ms: u64,
    /// Number of nodes, itself included, that a leader must be in contact with to change anything.
    pub act_with: usize,
}

impl StaticRules {
    /// Return the time that a node has to answer a probe, milliseconds.
    pub fn answer_limit_ms(&self) -> u64 {
        self.interval_ms.clamp(ANSWER_LIMIT_MIN_MS, ANSWER_LIMIT_MS)
    }
}

/// The last probe of one node.
#[derive(Debug, Default)]
struct Observation {
    /// Time of the last healthy response.
    good_at: Option<MonoMs>,
    /// Why the last probe failed; none if it succeeded.
    refused: Option<String>,
    /// The leader that the peer named in its last healthy response.
    leader: Option<NodeId>,
    /// `Some(peer_was_ready)` once this process has received all of the peer's desired state, and
    /// `None` before that.
    caught_up: Option<bool>,
    /// When the first successful probe after the peer's failure was sent.
    returned_at: Option<MonoMs>,
}

/// What the last probe of each other node found.
#[derive(Debug)]
pub struct PeerView {
    rules: StaticRules,
    last: BTreeMap<NodeId, Observation>,
}

impl PeerView {
    /// Create the view of a process that has just started.
    pub fn new(rules: StaticRules) -> Self {
        Self { rules, last: BTreeMap::new() }
    }

    /// Return the rules.
    pub fn rules(&self) -> &StaticRules {
        &self.rules
    }

    /// Record a healthy response, and the leader that it names.
    pub fn record_success(&mut self, id: NodeId, at: MonoMs, leader: NodeId) {
        let observation = self.last.entry(id).or_default();
        observation.good_at = Some(at);
        observation.refused = None;
        observation.leader = Some(leader);
    }

    /// Record why a probe failed. Return whether the reason has changed.
    pub fn record_failure(&mut self, id: NodeId, reason: &str) -> bool {
        let observation = self.last.entry(id).or_default();
        let is_new = observation.refused.as_deref() != Some(reason);
        observation.refused = Some(reason.to_owned());
        observation.leader = None;
        observation.returned_at = None;
        is_new
    }

    /// Record that a failed node has answered the probe sent at `sent`. Returns whether the node
    /// counts as healthy again. It has to answer two probes an interval apart, so that a flapping
    /// node does not become leader each time.
    ///
    /// The answers themselves are usually closer together, because the first one needs a new
    /// connection.
    pub fn record_return(&mut self, id: NodeId, sent: MonoMs) -> bool {
        let returned_at = *self.last.entry(id).or_default().returned_at.get_or_insert(sent);
        sent.since(returned_at)
            >= self.rules.interval_ms.saturating_mul(PROBE_SPACING_PERCENT) / 100
    }

    /// Whether a returning node may count as healthy before the second probe interval, because a
    /// request is waiting for an active leader. `leader` is the leader that this node sees.
    ///
    /// The interim leader is the first to count the returning node as healthy. By then, an earlier
    /// response from the returning node has made the interim leader stop acting. So two leaders
    /// never act at the same time.
    pub fn may_count_early(&self, id: NodeId, leader: NodeId) -> bool {
        if leader == self.rules.own {
            id > leader || self.leader_reported_by(id) == Some(id)
        } else {
            self.leader_reported_by(leader) == Some(id)
        }
    }

    /// Record that this node has received all of a peer's desired state, and whether that peer was
    /// ready. Return whether this is new information.
    pub fn caught_up(&mut self, id: NodeId, is_ready: bool) -> bool {
        let observation = self.last.entry(id).or_default();
        let is_new = observation.caught_up < Some(is_ready);
        observation.caught_up = observation.caught_up.max(Some(is_ready));
        is_new
    }

    /// Return the leader that a node named in its last response, if that response was healthy.
    pub fn leader_reported_by(&self, id: NodeId) -> Option<NodeId> {
        self.last.get(&id).and_then(|observation| observation.leader)
    }

    /// Return the leaders that healthy nodes name, except `leader`.
    pub fn other_leaders(&self, leader: NodeId) -> Vec<NodeId> {
        let mut others: Vec<NodeId> =
            self.last.values().filter_map(|observation| observation.leader).collect();
        others.sort_unstable();
        others.dedup();
        others.retain(|other| *other != leader);
        others
    }

    /// Return how long a node has been silent in milliseconds, and why. The time is 0 while the
    /// node answers its probes, and `None` if it never has.
    pub fn silence(&self, id: NodeId, now: MonoMs) -> (Option<u64>, Option<String>) {
        let Some(observation) = self.last.get(&id) else { return (None, None) };
        let silent = observation
            .good_at
            .map(|at| if observation.refused.is_none() { 0 } else { now.since(at) });
        (silent, observation.refused.clone())
    }

    /// Whether a node has sent a healthy response in the last `within_ms`.
    pub fn has_responded_within(&self, id: NodeId, now: MonoMs, within_ms: u64) -> bool {
        let good_at = self.last.get(&id).and_then(|observation| observation.good_at);
        good_at.is_some_and(|at| now.since(at) <= within_ms)
    }

    /// Whether this node has caught up with all peers, or with one peer that is itself ready. After
    /// the failure threshold, it counts as ready regardless.
    pub fn is_ready(&self, now: MonoMs) -> bool {
        let peers_ready = || self.last.values().filter_map(|observation| observation.caught_up);
        now.0 >= self.rules.threshold_ms
            || peers_ready().any(|is_ready| is_ready)
            || peers_ready().count() == self.rules.others.len()
    }

    /// Whether this node may make changes, given the current `leader`. It must be that leader, be
    /// caught up, have no rival leader with a lower id or more followers, and be in contact with as
    /// many nodes as the rules require.
    pub fn may_act(&self, leader: NodeId, now: MonoMs) -> bool {
        let heard = |id: &&NodeId| self.has_responded_within(**id, now, self.rules.threshold_ms);
        leader == self.rules.own
            && self.is_ready(now)
            && !self.is_leadership_disputed()
            && 1 + self.rules.others.iter().filter(heard).count() >= self.rules.act_with
    }

    /// Whether a majority of the nodes is responding to this node now.
    ///
    /// This uses a shorter window than the failure threshold. Otherwise a leader that is cut off
    /// would count as having a majority for that long, and its changes could win over those of its
    /// successor.
    pub fn is_backed(&self, now: MonoMs) -> bool {
        let within_ms = self.rules.interval_ms + self.rules.answer_limit_ms();
        2 * (1 + self.answering(now, within_ms)) > 1 + self.rules.others.len()
    }

    /// Return the number of peers whose last probe succeeded within the last `within_ms`.
    fn answering(&self, now: MonoMs, within_ms: u64) -> usize {
        let good = self.last.values().filter(|observation| observation.refused.is_none());
        good.filter_map(|observation| observation.good_at)
            .filter(|at| now.since(*at) <= within_ms)
            .count()
    }

    /// Whether this node's leadership is disputed. It is if a healthy peer follows a leader with a
    /// lower id, or if another leader has more followers. This node counts as following itself.
    fn is_leadership_disputed(&self) -> bool {
        let own = self.rules.own;
        let mut followers = BTreeMap::from([(own, 1)]);
        for leader in self.last.values().filter_map(|observation| observation.leader) {
            *followers.entry(leader).or_insert(0) += 1;
        }
        let own_followers = followers[&own];
        followers.iter().any(|(id, count)| *id < own || *id > own && *count > own_followers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: MonoMs = MonoMs(200);

    fn view(own: NodeId) -> PeerView {
        let others = (1..=4).filter(|id| *id != own).collect();
        let interval_ms = 1_000;
        let threshold_ms = 3_000;
        let act_with = 1;
        PeerView::new(StaticRules { own, others, interval_ms, threshold_ms, act_with })
    }

    #[test]
    fn only_the_last_probe_counts() {
        let mut view = view(1);
        view.record_success(2, MonoMs(100), 1);
        view.record_success(3, MonoMs(100), 3);
        assert_eq!(view.other_leaders(1), [3]);
        assert_eq!(view.silence(3, MonoMs(150)), (Some(0), None));
        assert_eq!(view.answering(SOON, 100), 2);
        assert_eq!(view.answering(MonoMs(201), 100), 0, "this node itself has slept");
        assert!(view.record_failure(3, "closed"));
        assert_eq!(view.answering(SOON, 100), 1);
        assert!(!view.record_failure(3, "closed"), "said already");
        assert_eq!(view.silence(3, SOON), (Some(100), Some("closed".into())));
        assert_eq!(view.other_leaders(1), [0; 0], "it names none any more");
        assert_eq!(view.silence(4, SOON), (None, None));
        assert!(
            view.has_responded_within(3, SOON, 100)
                && !view.has_responded_within(3, MonoMs(201), 100)
        );
    }

    #[test]
    fn a_leader_is_backed_only_by_a_responding_majority() {
        let mut view = view(1);
        view.record_success(2, MonoMs(0), 1);
        assert!(!view.is_backed(SOON), "two of four");
        view.record_success(3, MonoMs(0), 1);
        assert!(view.is_backed(SOON) && view.is_backed(MonoMs(2_000)));
        assert!(!view.is_backed(MonoMs(2_001)));
    }

    #[test]
    fn a_leader_with_fewer_followers_than_a_rival_does_not_act() {
        let mut view = view(2);
        assert!(!view.is_leadership_disputed(), "nobody is heard");
        view.record_success(3, MonoMs(0), 3);
        assert!(!view.is_leadership_disputed(), "3 hears nobody, and is one");
        view.record_success(4, MonoMs(0), 3);
        assert!(view.is_leadership_disputed());
        view.record_success(4, MonoMs(0), 1);
        assert!(view.is_leadership_disputed(), "4 still hears 1");
        view.record_success(4, MonoMs(0), 2);
        assert!(!view.is_leadership_disputed());
        let late = MonoMs(3_000);
        assert!(view.may_act(2, late) && !view.may_act(1, late));
        assert!(!view.may_act(2, SOON), "it does not know what the others know");
        view.rules.act_with = 4;
        assert!(!view.may_act(2, late));
    }

    #[test]
    fn one_ready_node_or_all_others_are_enough_to_have_caught_up() {
        let mut view = view(1);
        assert!(!view.is_ready(SOON) && view.is_ready(MonoMs(3_000)));
        assert!(view.caught_up(2, false) && view.caught_up(3, false));
        assert!(!view.is_ready(SOON));
        assert!(view.caught_up(4, false) && !view.caught_up(4, false));
        assert!(view.is_ready(SOON));
        let mut view = self::view(1);
        view.caught_up(2, true);
        view.caught_up(2, false);
        assert!(view.is_ready(SOON));
        view.rules.others.clear();
        view.last.clear();
        assert!(view.is_ready(SOON), "it is alone");
    }

    #[test]
    fn the_former_leader_is_the_first_to_count_a_lower_node_early() {
        let mut former = view(2);
        let mut other = view(3);
        assert!(!former.may_count_early(1, 2), "it still acts");
        former.record_success(1, SOON, 1);
        assert!(former.may_count_early(1, 2) && !former.may_act(2, MonoMs(3_000)));
        other.record_success(1, SOON, 1);
        other.record_success(2, SOON, 2);
        assert!(!other.may_count_early(1, 2));
        other.record_success(2, SOON, 1);
        assert!(other.may_count_early(1, 2));
    }

    #[test]
    fn a_flapping_node_does_not_count_as_healthy() {
        let mut view = view(1);
        assert!(!view.record_return(2, MonoMs(0)) && !view.record_return(2, MonoMs(750)));
        view.record_failure(2, "closed");
        assert!(!view.record_return(2, MonoMs(1_000)) && view.record_return(2, MonoMs(2_000)));
    }

    #[test]
    fn the_second_probe_counts_although_the_first_was_sent_late() {
        let mut view = view(1);
        assert!(!view.record_return(2, MonoMs(3)) && view.record_return(2, MonoMs(1_001)));
    }
}
