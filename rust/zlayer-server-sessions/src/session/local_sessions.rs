//! The sessions on this server's own connections, and the updates about them that the leader has to
//! get.
//!
//! Locked when a session opens or ends. A beat takes the lock only where another server leads, or
//! if it carries resources.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use zlayer_core::liveness::{Ack, ConnectionEnd, Granted, SessionId};
use zlayer_core::record::NodeId;
use zlayer_core::time::MonoMs;
use zlayer_wire::raft::{
    ClosedSession, GoneSession, OpenSession, RelaySessionsRequest, SessionResources,
};
use zlayer_wire::v1::Resources;

use super::connection::Connection;

/// Maximum number of sessions in one message, which is then about 30 KiB.
const BATCH_MAX: usize = 1_000;

/// How long a session that its worker closed is still reported to a new leader, in milliseconds. It
/// is longer than an election, and too short for a live worker to have backed off far.
const CLOSED_KEPT_MS: u64 = 4_000;

/// A session on one of this server's connections.
struct LocalSession {
    incarnation: u64,
    connection: Arc<Connection>,
    /// Whether the session has been announced to the current leader.
    announced: bool,
    flags: SessionFlags,
    /// The leader's acks, until the session's stream takes them.
    acks: VecDeque<Ack>,
    /// The resources that the worker reported last.
    resources: Option<Resources>,
}

/// The progress of a session.
#[derive(Debug, Clone, Copy, Default)]
pub struct SessionFlags {
    /// A leader has answered one of its reports.
    pub acked: bool,
    /// Number of reports that wait for the leader's answer.
    pub awaited: usize,
    /// The worker has said that it is leaving.
    pub leaving: bool,
}

/// The details of a session that a new leader needs.
#[derive(Debug, Clone, Copy)]
pub struct SessionInfo {
    /// The session's id.
    pub session: SessionId,
    /// The worker's id.
    pub node: NodeId,
    /// The id of the worker's process.
    pub incarnation: u64,
    /// The session's state, such as whether the worker is leaving.
    pub flags: SessionFlags,
    /// The lease that earlier acks granted to the session.
    pub granted: Granted,
}

/// The table of sessions.
#[derive(Default)]
pub struct LocalSessions {
    inner: Mutex<Inner>,
    /// Notified when there may be updates to send.
    notify: Notify,
    /// Notified when the updates should be sent without further batching.
    hurried: Notify,
}

#[derive(Default)]
struct Inner {
    /// Boxed: up to half of a table's slots are empty.
    sessions: HashMap<SessionId, Box<LocalSession>>,
    /// Whether a leader is receiving updates. If not, none are queued, because the next leader gets
    /// every session.
    is_relaying: bool,
    updates: RelaySessionsRequest,
    /// Sessions that their workers closed lately, oldest first.
    closed: VecDeque<(MonoMs, ClosedSession)>,
}

impl Inner {
    fn forget_closed(&mut self, now: MonoMs) {
        while self
            .closed
            .front()
            .is_some_and(|(closed_at, _)| now.since(*closed_at) > CLOSED_KEPT_MS)
        {
            self.closed.pop_front();
        }
    }

    fn recently_closed_sessions(&mut self, now: MonoMs) -> Vec<ClosedSession> {
        self.forget_closed(now);
        self.closed.iter().map(|(_, closed)| *closed).collect()
    }

    /// Queue a heartbeat for the leader. A session's first heartbeat also announces the session.
    fn add_beat(&mut self, session: SessionId) {
        if !self.is_relaying {
            return;
        }
        let Some(entry) = self.sessions.get_mut(&session) else { return };
        if !std::mem::replace(&mut entry.announced, true) {
            self.updates.opened.push(opened(session, entry));
            if !entry.flags.acked {
                // The leader's ack of the opening also acknowledges the hello.
                return;
            }
        }
        self.updates.beats.push(session.0);
    }
}

fn opened(session: SessionId, entry: &LocalSession) -> OpenSession {
    OpenSession {
        session: session.0,
        node_id: entry.connection.node_id,
        incarnation: entry.incarnation,
        goes_on: entry.flags.acked,
        address: entry.connection.address.to_string(),
        next_beat_in_ms: None,
        lease_ms: None,
    }
}

fn reported(session: SessionId, resources: &Resources) -> SessionResources {
    SessionResources {
        session: session.0,
        cpu_millicores: resources.cpu_millicores,
        memory_bytes: resources.memory_bytes,
        disk_bytes: resources.disk_bytes,
        disk_free_bytes: resources.disk_free_bytes,
    }
}

impl LocalSessions {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Add a session.
    pub(crate) fn open(&self, session: SessionId, incarnation: u64, connection: &Arc<Connection>) {
        let entry = LocalSession {
            incarnation,
            connection: Arc::clone(connection),
            announced: false,
            flags: SessionFlags::default(),
            acks: VecDeque::new(),
            resources: None,
        };
        self.inner().sessions.insert(session, Box::new(entry));
    }

    /// Record that this server, as the leader, has acknowledged a session's newest report and all
    /// earlier reports.
    pub(crate) fn mark_acked(&self, session: SessionId) {
        if let Some(entry) = self.inner().sessions.get_mut(&session) {
            entry.flags.acked = true;
            entry.flags.awaited = 0;
            entry.acks.clear();
        }
    }

    /// Request the leader's answer to a report.
    pub(crate) fn request_ack(&self, session: SessionId) {
        let mut inner = self.inner();
        let Some(entry) = inner.sessions.get_mut(&session) else { return };
        entry.flags.awaited += 1;
        inner.add_beat(session);
        drop(inner);
        self.notify.notify_one();
    }

    /// Record that the session's worker is leaving, for the leader. Return whether all its reports
    /// are answered. If so and this server leads, the caller must notify the engine now; otherwise
    /// whoever answers the reports does that.
    pub(crate) fn mark_leaving(&self, session: SessionId) -> bool {
        let mut inner = self.inner();
        let Some(entry) = inner.sessions.get_mut(&session) else { return false };
        entry.flags.leaving = true;
        let is_answered = entry.flags.awaited == 0;
        if inner.is_relaying {
            inner.updates.leaving.push(session.0);
            drop(inner);
            self.notify.notify_one();
        }
        is_answered
    }

    /// Whether the session's worker has said that it is leaving.
    pub fn is_leaving(&self, session: SessionId) -> bool {
        self.inner().sessions.get(&session).is_some_and(|entry| entry.flags.leaving)
    }

    /// Record the resources that a session's worker reported, for the current leader and the next.
    pub(crate) fn record_resources(&self, session: SessionId, resources: &Resources) {
        let mut inner = self.inner();
        let Some(entry) = inner.sessions.get_mut(&session) else { return };
        entry.resources = Some(*resources);
        if inner.is_relaying {
            inner.updates.resources.push(reported(session, resources));
            drop(inner);
            self.notify.notify_one();
        }
    }

    /// Remove a session. `returns` is true if its worker was asked to reconnect.
    pub(crate) fn close(&self, session: SessionId, end: ConnectionEnd, returns: bool) {
        let mut inner = self.inner();
        let Some(entry) = inner.sessions.remove(&session) else { return };
        if inner.is_relaying && entry.announced {
            inner.updates.gone.push(GoneSession { session: session.0, returns, end: end.number() });
            drop(inner);
            self.notify.notify_one();
        }
    }

    /// Record that a worker has closed its connection. If it died during an election, the next
    /// leader needs to know.
    pub(crate) fn record_closed(&self, connection: &Connection, now: MonoMs) {
        let Some(lease_ms) = connection.granted(now).lease_ms else { return };
        let mut inner = self.inner();
        inner.forget_closed(now);
        inner.closed.push_back((now, ClosedSession { node_id: connection.node_id, lease_ms }));
    }

    /// The sessions that their workers closed in the last seconds, for this server's own engine.
    pub fn recently_closed_sessions(&self, now: MonoMs) -> Vec<ClosedSession> {
        self.inner().recently_closed_sessions(now)
    }

    /// Pass the leader's ack to the session's stream. The ack is dropped if no report waits for it.
    pub fn deliver_ack(&self, session: SessionId, ack: Ack) {
        let mut inner = self.inner();
        let Some(entry) = inner.sessions.get_mut(&session) else { return };
        entry.flags.acked = true;
        if let Some(others) = entry.flags.awaited.checked_sub(1) {
            entry.flags.awaited = others;
            entry.acks.push_back(ack);
            entry.connection.wake();
        }
    }

    /// Take the leader's next ack for a session, if one has arrived. Acks arrive in the order of
    /// the reports.
    pub(crate) fn take_ack(&self, session: SessionId) -> Option<Ack> {
        self.inner().sessions.get_mut(&session)?.acks.pop_front()
    }

    /// The connection of a session.
    pub fn connection(&self, session: SessionId) -> Option<Arc<Connection>> {
        self.inner().sessions.get(&session).map(|entry| Arc::clone(&entry.connection))
    }

    /// The node of each session.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.inner().sessions.values().map(|entry| entry.connection.node_id).collect()
    }

    /// All sessions, for this server's own engine.
    pub fn all(&self, now: MonoMs) -> Vec<SessionInfo> {
        let inner = self.inner();
        let infos = inner.sessions.iter().map(|(session, entry)| SessionInfo {
            session: *session,
            node: entry.connection.node_id,
            incarnation: entry.incarnation,
            flags: entry.flags,
            granted: entry.connection.granted(now),
        });
        let mut all: Vec<_> = infos.collect();
        // Ids grow in the order of opening, and of two sessions of one node the newer one must come
        // last.
        all.sort_unstable_by_key(|info| info.session);
        all
    }

    /// Start queueing updates for a new leader, and return the initial messages that describe all
    /// sessions.
    pub fn begin_relay(&self, now: MonoMs) -> Vec<RelaySessionsRequest> {
        let mut inner = self.inner();
        inner.is_relaying = true;
        inner.updates = RelaySessionsRequest::default();
        let mut ids: Vec<_> = inner.sessions.keys().copied().collect();
        ids.sort_unstable();
        let mut batches = Vec::new();
        for part in ids.chunks(BATCH_MAX) {
            let mut updates = RelaySessionsRequest::default();
            for session in part {
                let Some(entry) = inner.sessions.get_mut(session) else { continue };
                if !entry.flags.acked && entry.flags.awaited == 0 {
                    // The session's hello is about to announce it. Announcing it twice would
                    // produce one ack too many.
                    continue;
                }
                entry.announced = true;
                let granted = entry.flags.acked.then(|| entry.connection.granted(now));
                let Granted { next_beat, lease_ms } = granted.unwrap_or_default();
                updates.opened.push(OpenSession {
                    next_beat_in_ms: next_beat.map(|due| due.since(now)),
                    lease_ms,
                    ..opened(*session, entry)
                });
                // For a session that no leader has answered yet, the opening counts as one report.
                let beats = entry.flags.awaited.saturating_sub(usize::from(!entry.flags.acked));
                updates.beats.extend(std::iter::repeat_n(session.0, beats));
                if entry.flags.leaving {
                    updates.leaving.push(session.0);
                }
                updates.resources.extend(entry.resources.map(|known| reported(*session, &known)));
            }
            batches.push(updates);
        }
        for part in inner.recently_closed_sessions(now).chunks(BATCH_MAX) {
            batches.push(RelaySessionsRequest { closed: part.to_vec(), ..Default::default() });
        }
        batches
    }

    /// Stop queueing updates, because no leader receives them.
    pub fn end_relay(&self) {
        let mut inner = self.inner();
        inner.is_relaying = false;
        inner.updates = RelaySessionsRequest::default();
        inner.sessions.values_mut().for_each(|entry| entry.announced = false);
    }

    /// Whether a leader receives updates.
    pub fn is_relaying(&self) -> bool {
        self.inner().is_relaying
    }

    /// Wait until there may be updates.
    pub async fn updated(&self) {
        self.notify.notified().await;
    }

    /// Send the queued updates without waiting for the batch to fill.
    pub(crate) fn hurry(&self) {
        self.hurried.notify_one();
    }

    /// Wait for a call of [`Self::hurry`].
    pub async fn hurried(&self) {
        self.hurried.notified().await;
    }

    /// Take the updates gathered so far; `None` if there are none.
    pub fn take_updates(&self) -> Option<RelaySessionsRequest> {
        let updates = std::mem::take(&mut self.inner().updates);
        (updates != RelaySessionsRequest::default()).then_some(updates)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use zlayer_core::time::UnixMs;

    use super::*;
    use zlayer_net::peer_identity::WorkerIdentity;

    const ACK: Ack = Ack { ttl_ms: 7, grace_ms: 1, next_beat_in_ms: 5, reconnect_spread_ms: 0 };
    const SESSION: SessionId = SessionId(3);
    const NOW: MonoMs = MonoMs(1_000);

    fn one_session() -> LocalSessions {
        let sessions = LocalSessions::default();
        open(&sessions);
        sessions
    }

    fn open(sessions: &LocalSessions) {
        let identity = WorkerIdentity { node_id: 1000, replica: None, not_after: UnixMs(u64::MAX) };
        let connection = Connection::new(1, identity, ([127, 0, 0, 1], 9).into(), Arc::default());
        sessions.open(SESSION, 42, &Arc::new(connection));
    }

    /// The sessions that the updates announce, and whether each continues from an earlier leader.
    fn announced(updates: &[RelaySessionsRequest]) -> Vec<(u64, bool)> {
        let opened = updates.iter().flat_map(|updates| &updates.opened);
        opened.map(|opened| (opened.session, opened.goes_on)).collect()
    }

    #[test]
    fn a_hello_waits_for_a_leader_and_is_announced_to_the_next_one() {
        let sessions = one_session();
        sessions.request_ack(SESSION);
        assert_eq!(sessions.take_updates(), None, "nobody listens");
        let updates = sessions.begin_relay(NOW);
        assert_eq!(announced(&updates), [(3, false)]);
        assert_eq!(updates[0].beats, [0; 0], "the answer to its opening is the answer");
        assert_eq!(sessions.take_ack(SESSION), None);
        sessions.deliver_ack(SESSION, ACK);
        assert_eq!(sessions.take_ack(SESSION), Some(ACK));
        assert_eq!(sessions.take_ack(SESSION), None, "once");
        sessions.end_relay();
        assert_eq!(announced(&sessions.begin_relay(NOW)), [(3, true)]);
    }

    #[test]
    fn each_pending_report_is_sent_once_to_each_leader_and_gets_its_own_ack() {
        let sessions = one_session();
        sessions.mark_acked(SESSION);
        sessions.begin_relay(NOW);
        sessions.request_ack(SESSION);
        sessions.request_ack(SESSION);
        assert_eq!(sessions.take_updates().unwrap().beats, [3, 3]);
        sessions.deliver_ack(SESSION, ACK);
        sessions.end_relay();
        let updates = sessions.begin_relay(NOW);
        assert_eq!((announced(&updates), &updates[0].beats), (vec![(3, true)], &vec![3]));
        let second = Ack { ttl_ms: 8, ..ACK };
        sessions.deliver_ack(SESSION, second);
        assert_eq!(sessions.take_ack(SESSION), Some(ACK));
        assert_eq!(sessions.take_ack(SESSION), Some(second));
        assert_eq!(sessions.take_ack(SESSION), None);
    }

    #[test]
    fn a_new_leader_learns_when_a_sessions_next_heartbeat_is_due() {
        let sessions = one_session();
        let connection = sessions.connection(SESSION).unwrap();
        let announced_beat = || sessions.begin_relay(NOW)[0].opened[0].next_beat_in_ms;
        sessions.request_ack(SESSION);
        assert_eq!(announced_beat(), None, "nobody has answered it");
        sessions.mark_acked(SESSION);
        assert_eq!(announced_beat(), None, "the answer is on its way");
        connection.record_ack(NOW, &Ack { next_beat_in_ms: 700, ..ACK });
        let next_beat = sessions.all(NOW)[0].granted.next_beat;
        assert_eq!((announced_beat(), next_beat), (Some(700), Some(NOW.plus(700))));
        connection.record_ack(MonoMs(900), &ACK);
        assert_eq!(announced_beat(), Some(0), "it is overdue");
    }

    #[test]
    fn a_new_leader_is_told_the_longest_lease_that_a_worker_may_rely_on() {
        let sessions = one_session();
        let connection = sessions.connection(SESSION).unwrap();
        let announced_lease = |now| sessions.begin_relay(now)[0].opened[0].lease_ms;
        sessions.mark_acked(SESSION);
        assert_eq!(announced_lease(NOW), None);
        connection.record_ack(NOW, &Ack { ttl_ms: 600_000, grace_ms: 10_000, ..ACK });
        assert_eq!(announced_lease(NOW.plus(100_000)), Some(610_000));
        connection.record_ack(NOW.plus(100_000), &Ack { ttl_ms: 10_000, grace_ms: 10_000, ..ACK });
        assert_eq!(
            announced_lease(NOW.plus(100_000)),
            Some(510_000),
            "the shorter answer may be lost"
        );
        assert_eq!(announced_lease(NOW.plus(900_000)), Some(20_000));
    }

    #[test]
    fn a_new_leader_is_told_of_a_session_that_was_closed_a_moment_ago() {
        let sessions = one_session();
        let connection = sessions.connection(SESSION).unwrap();
        connection.record_ack(NOW, &ACK);
        sessions.record_closed(&connection, NOW);
        sessions.close(SESSION, ConnectionEnd::Closed, false);
        let updates = sessions.begin_relay(NOW.plus(CLOSED_KEPT_MS));
        assert_eq!(updates[0].closed, [ClosedSession { node_id: 1000, lease_ms: 1_000 }]);
        assert!(sessions.begin_relay(NOW.plus(CLOSED_KEPT_MS + 1)).is_empty());
    }

    #[test]
    fn the_ack_of_an_opening_acknowledges_one_report() {
        let sessions = one_session();
        sessions.request_ack(SESSION);
        sessions.request_ack(SESSION);
        assert_eq!(sessions.begin_relay(NOW)[0].beats, [3]);
        sessions.end_relay();
        // A session that opens under a leader is announced by its hello, and its other reports
        // follow.
        for opens_first in [false, true] {
            let sessions = LocalSessions::default();
            if opens_first {
                open(&sessions);
            }
            assert_eq!(announced(&sessions.begin_relay(NOW)), []);
            if !opens_first {
                open(&sessions);
            }
            sessions.request_ack(SESSION);
            sessions.request_ack(SESSION);
            let updates = sessions.take_updates().unwrap();
            assert_eq!((updates.opened.len(), updates.beats), (1, vec![3]));
        }
    }

    #[test]
    fn an_ack_without_a_pending_report_is_dropped() {
        let sessions = one_session();
        sessions.begin_relay(NOW);
        sessions.deliver_ack(SESSION, ACK);
        sessions.request_ack(SESSION);
        assert_eq!(sessions.take_ack(SESSION), None, "it answered no report of now");
        // This server has become the leader, and has acknowledged the report itself.
        sessions.deliver_ack(SESSION, ACK);
        sessions.mark_acked(SESSION);
        sessions.request_ack(SESSION);
        assert_eq!(sessions.take_ack(SESSION), None);
    }

    #[test]
    fn the_end_of_an_announced_session_is_sent_to_the_leader() {
        let sessions = one_session();
        sessions.request_ack(SESSION);
        sessions.begin_relay(NOW);
        sessions.mark_leaving(SESSION);
        assert_eq!(sessions.take_updates().unwrap().leaving, [3]);
        sessions.close(SESSION, ConnectionEnd::TimedOut, true);
        let gone = GoneSession { session: 3, returns: true, end: ConnectionEnd::TimedOut.number() };
        assert_eq!(sessions.take_updates().unwrap().gone, [gone]);
        assert!(sessions.begin_relay(NOW).is_empty() && sessions.all(NOW).is_empty());
    }
}
