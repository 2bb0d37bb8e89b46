//! Locks, values and watches of clients and workers, over a real connection.

use std::os::fd::BorrowedFd;
use std::sync::atomic::Ordering;
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::{Value, json};
use zlayer_client::client::{ClientOptions, ClientRequest, ClusterClient, Watched};
use zlayer_client::locks::LockRequest;
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, HeldLock, Outcome, Refusal, Write};
use zlayer_core::record::{NodeId, TokenRole};
use zlayer_requests::{AdminError, AdminResponse, ValueAnswer, ValueWrite};

use crate::cluster::{Cluster, PATIENCE};
use crate::paused_time::PausedTime;
use crate::pki::CLUSTER;

/// A TTL so long that no lock expires in a slow test.
const TTL_MS: u64 = 600_000;

/// A client, and the responses that it has received.
pub(crate) struct Asker {
    pub(crate) id: NodeId,
    pub(crate) client: ClusterClient,
    ticket: u64,
    answers: Vec<(u64, Result<AdminResponse, AdminError>)>,
}

impl Cluster {
    /// Wait for the feature level of queues, transactions and grants.
    pub(crate) fn with_clients() -> Self {
        let cluster = Self::start();
        cluster.wait_metric("feature_level", 3);
        cluster
    }

    /// As [`Cluster::with_clients`], but the server and its clients use the given paused time.
    fn paused(time: &PausedTime) -> Self {
        let cluster = Self::with_clock(time.clock(), |_| {});
        cluster.wait_metric("feature_level", 3);
        cluster
    }

    /// Enrol a client with these grants.
    pub(crate) fn client(&self, grants: &[&str]) -> Asker {
        let jti = format!("{:032x}", self.next_number());
        let grants = grants.iter().map(|grant| grant.parse().unwrap()).collect();
        self.create_token(&jti, 1, TokenRole::Client, grants);
        let Outcome::Redeemed { node_id, .. } = self.propose(self.redeem(jti)) else {
            panic!("the token does not admit")
        };
        Asker::new(self, node_id)
    }
}

impl Asker {
    fn new(cluster: &Cluster, id: NodeId) -> Self {
        let leaf = cluster.ca.worker(id);
        let options = ClientOptions {
            cluster_id: CLUSTER.into(),
            servers: vec![cluster.address().to_string()],
            learned: Vec::new(),
            node_id: id,
            certificate_pem: leaf.cert,
            key_pem: leaf.key,
            ca_pem: cluster.ca.pem.clone(),
        };
        let client = ClusterClient::with_clock(&options, cluster.clock).unwrap();
        Self { id, client, ticket: 0, answers: Vec::new() }
    }

    fn next_ticket(&mut self) -> u64 {
        self.ticket += 1;
        self.ticket
    }

    /// Wait for the answer with this ticket.
    fn answer(&mut self, ticket: u64) -> Result<AdminResponse, AdminError> {
        let end = Instant::now() + PATIENCE;
        loop {
            if let Some(at) = self.answers.iter().position(|(of, _)| *of == ticket) {
                return self.answers.swap_remove(at).1;
            }
            assert!(Instant::now() < end, "no answer");
            // SAFETY: the client outlives this call and owns the descriptor.
            #[allow(unsafe_code)]
            let fd = unsafe { BorrowedFd::borrow_raw(self.client.wake_fd()) };
            let timeout = Timespec { tv_sec: 1, tv_nsec: 0 };
            poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&timeout)).unwrap();
            let drained = self.client.drain(usize::MAX).into_iter();
            self.answers.extend(drained.map(|done| (done.ticket, done.result)));
        }
    }

    fn ask(&mut self, request: Value) -> Result<AdminResponse, AdminError> {
        let ticket = self.next_ticket();
        if let Some(fields) = request.get("transact") {
            self.client.write(vec![(ticket, transaction(fields))], None);
        } else {
            let request = serde_json::from_value::<ClientRequest>(request).unwrap();
            self.client.request(ticket, request, None);
        }
        self.answer(ticket)
    }

    fn read(&mut self, request: Value) -> Value {
        document(self.ask(request).unwrap())
    }

    fn refused(&mut self, request: Value) -> Refusal {
        refusal(self.ask(request))
    }

    fn put(&mut self, key: &str, value: &str) -> Result<AdminResponse, AdminError> {
        self.ask(json!({"transact": {"writes": [{"key": key, "value": value}]}}))
    }

    /// Begin to acquire a lock; returns the tickets of the grant and of the end.
    fn acquire(&mut self, name: &str, wait_ms: Option<u64>) -> (u64, u64) {
        let (ticket, ended) = (self.next_ticket(), self.next_ticket());
        let holder = format!("{:032x}", u128::from(self.id) << 32 | u128::from(ticket));
        let (name, owner) = (name.to_owned(), format!("client {}", self.id));
        let request = LockRequest {
            name,
            holder,
            owner,
            ttl_ms: TTL_MS,
            wait_ms,
            timeout_ms: None,
            mode: None,
        };
        self.client.acquire_lock(ticket, ended, request);
        (ticket, ended)
    }

    fn granted(&mut self, ticket: u64) -> u64 {
        match self.answer(ticket) {
            Ok(AdminResponse::Outcome(Outcome::Locked { fence })) => fence,
            other => panic!("{other:?}"),
        }
    }

    fn release(&mut self, name: &str, fence: u64) {
        let ticket = self.next_ticket();
        self.client.release_lock(ticket, HeldLock { name: name.into(), fence });
        self.answer(ticket).unwrap();
    }

    fn news(&mut self, watch: u64, watched: &Watched) -> Value {
        let ticket = self.next_ticket();
        self.client.next(ticket, watch, watched.clone());
        document(self.answer(ticket).unwrap())
    }
}

fn transaction(fields: &Value) -> ValueWrite {
    let conditions = fields.get("conditions").cloned().unwrap_or_else(|| json!([]));
    ValueWrite::Transact {
        locks: Vec::new(),
        conditions: serde_json::from_value(conditions).unwrap(),
        writes: serde_json::from_value(fields["writes"].clone()).unwrap(),
    }
}

/// Show the answer to a read or a watch as JSON.
fn document(answer: AdminResponse) -> Value {
    match answer {
        AdminResponse::Document(document) => document,
        AdminResponse::Values(ValueAnswer::Found(found)) => found
            .iter()
            .map(|one| json!({"key": one.key, "value": one.value, "revision": one.revision}))
            .collect(),
        AdminResponse::Values(ValueAnswer::Changes { changes, revision, reset, more, .. }) => {
            let changes: Value =
                changes.iter().map(|one| json!({"key": one.key, "value": one.value})).collect();
            json!({"changes": changes, "revision": revision, "reset": reset, "more": more})
        }
        other => panic!("{other:?}"),
    }
}

fn refusal(answer: Result<AdminResponse, AdminError>) -> Refusal {
    match answer {
        Ok(AdminResponse::Outcome(Outcome::Refused { refusal })) => refusal,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_client_can_use_its_grants_and_refusals_name_the_missing_grant() {
    let cluster = Cluster::with_clients();
    let mut client = cluster.client(&["kv:rw:app/", "kv:r:conf/"]);
    client.put("app/a", "YQ==").unwrap();
    assert_eq!(client.read(json!({"get_value": {"key": "app/a"}}))[0]["value"], "YQ==");
    assert_eq!(client.read(json!({"get_value": {"key": "app/b"}})), json!([]));
    let listed = client.read(json!({"list_values": {"prefix": "app/", "after": ""}}));
    assert_eq!(listed[0]["key"], "app/a");
    let needs =
        |grant: &str| Refusal::NotGranted { node_id: client.id, grant: grant.parse().unwrap() };
    let (writes, reads) = (needs("kv:rw:conf/a"), needs("kv:r:other"));
    let (lists, nodes) = (needs("kv:r:"), needs("nodes:read"));
    assert_eq!(refusal(client.put("conf/a", "YQ==")), writes);
    assert_eq!(client.refused(json!({"get_value": {"key": "other"}})), reads);
    assert_eq!(client.refused(json!({"list_values": {"prefix": "", "after": ""}})), lists);
    assert_eq!(client.refused(json!({"list_nodes": {"selector": "", "after_id": 0}})), nodes);
    let (lock, _) = client.acquire("app/a", Some(0));
    let needed = Grant::Lock("app/a".into());
    assert_eq!(
        refusal(client.answer(lock)),
        Refusal::NotGranted { node_id: client.id, grant: needed }
    );
    // A condition reveals a key's revision, so it needs a grant too.
    let probe =
        json!({"transact": {"conditions": [{"key": "other", "revision": 0}], "writes": []}});
    assert!(matches!(client.refused(probe), Refusal::NotGranted { .. }));
    // A new grant takes effect immediately.
    let add = vec!["nodes:read".parse().unwrap()];
    cluster.propose(Command::SetGrants { node_id: client.id, add, remove: Vec::new() });
    assert_eq!(
        client.read(json!({"list_nodes": {"selector": "", "after_id": 0}}))["items"],
        json!([])
    );
}

#[test]
fn a_failed_transaction_condition_reports_the_revision() {
    let cluster = Cluster::with_clients();
    let mut client = cluster.client(&["kv:rw:"]);
    let Ok(AdminResponse::Values(ValueAnswer::Revision(revision))) = client.put("a", "") else {
        panic!("it was not written")
    };
    let both = json!({"transact": {"conditions": [{"key": "a", "revision": 1}],
                                   "writes": [{"key": "a", "value": null}, {"key": "b", "value": ""}]}});
    assert_eq!(client.refused(both), Refusal::RevisionMismatch { key: "a".into(), revision });
    assert_eq!(client.read(json!({"get_value": {"key": "b"}})), json!([]));
}

#[test]
fn concurrent_transactions_are_applied_once_or_refused_individually() {
    let cluster = Cluster::with_clients();
    let mut client = cluster.client(&["kv:rw:app/"]);
    let mut writes = Vec::new();
    // Each write is conditional on its key's revision, so a write that was executed twice would be
    // refused.
    let asked: Vec<_> = (0..900)
        .map(|number| {
            let key = format!("{}/{number}", if number % 3 == 1 { "other" } else { "app" });
            let revision = u64::from(number % 3 == 2);
            let request = json!({"transact": {"conditions": [{"key": key, "revision": revision}],
                                              "writes": [{"key": key, "value": "YQ=="}]}});
            let ticket = client.next_ticket();
            writes.push((ticket, transaction(&request["transact"])));
            // Send some writes alone, some in groups, and some in groups that are too large for one
            // call.
            if number < 200 || number % 300 == 299 || number % 300 == 50 {
                client.client.write(std::mem::take(&mut writes), None);
            }
            (number % 3, key, ticket)
        })
        .collect();
    for (kind, key, ticket) in asked {
        match (kind, client.answer(ticket).unwrap()) {
            (0, AdminResponse::Values(ValueAnswer::Revision(revision))) => {
                assert_eq!(
                    client.read(json!({"get_value": {"key": key}}))[0]["revision"],
                    revision
                );
            }
            (1, answer) => {
                let grant = Grant::ReadValues(key);
                assert_eq!(refusal(Ok(answer)), Refusal::NotGranted { node_id: client.id, grant });
            }
            (_, answer) => {
                assert_eq!(refusal(Ok(answer)), Refusal::RevisionMismatch { key, revision: 0 });
            }
        }
    }
}

#[test]
fn locks_are_granted_to_clients_in_request_order() {
    let cluster = Cluster::with_clients();
    let mut clients: Vec<_> = (0..3).map(|_| cluster.client(&["lock:jobs/"])).collect();
    let mut tickets = Vec::new();
    for (at, client) in clients.iter_mut().enumerate() {
        tickets.push(client.acquire("jobs/a", None).0);
        cluster.wait("it is in the queue", |cluster| {
            let locks: Value = serde_json::from_slice(&cluster.node.locks_json()).unwrap();
            let waiters = locks["items"][0]["waiters"].as_array().map_or(0, Vec::len);
            locks["items"].as_array().is_some_and(|all| !all.is_empty()) && waiters == at
        });
    }
    // A request that does not wait is told who holds the lock.
    let mut other = cluster.client(&["lock:"]);
    let (ticket, _) = other.acquire("jobs/a", Some(0));
    assert!(
        matches!(refusal(other.answer(ticket)), Refusal::LockHeld { owner, .. } if owner == "client 1000")
    );
    let mut last = 0;
    for (client, ticket) in clients.iter_mut().zip(tickets) {
        let fence = client.granted(ticket);
        assert!(fence > last);
        last = fence;
        client.release("jobs/a", fence);
    }
    let (ticket, _) = other.acquire("jobs/a", Some(0));
    assert!(other.granted(ticket) > last);
}

#[test]
fn a_dead_client_loses_its_lock_and_its_place_in_the_queue() {
    let time = PausedTime::new();
    let cluster = Cluster::paused(&time);
    let mut next = cluster.client(&["lock:"]);
    let lock = LockRequest {
        name: "a".into(),
        holder: format!("{:032x}", 7),
        owner: String::new(),
        ttl_ms: 1_000,
        wait_ms: None,
        timeout_ms: None,
        mode: None,
    };
    for holder in [7, 8] {
        let gone = cluster.client(&["lock:"]);
        gone.client.acquire_lock(
            1,
            2,
            LockRequest { holder: format!("{holder:032x}"), ..lock.clone() },
        );
        cluster.wait("it has asked", |cluster| {
            String::from_utf8(cluster.node.locks_json())
                .unwrap()
                .contains(&format!("{holder:032x}"))
        });
        gone.client.stop();
    }
    let (ticket, _) = next.acquire("a", None);
    cluster.wait("the next one holds it", |cluster| {
        time.step([&cluster.node]);
        let locks: Value = serde_json::from_slice(&cluster.node.locks_json()).unwrap();
        locks["items"][0]["owner"] == format!("client {}", next.id)
    });
    next.granted(ticket);
}

#[test]
fn a_watch_starts_with_existing_values_and_survives_a_server_restart() {
    let cluster = Cluster::with_clients();
    let mut client = cluster.client(&["kv:rw:a/", "kv:r:b"]);
    client.put("a/1", "MQ==").unwrap();
    let watched = |after| Watched::Values { prefix: "a/".into(), after };
    let first = client.news(1, &watched(0));
    assert_eq!(
        (first["reset"].clone(), first["changes"][0]["key"].clone()),
        (true.into(), "a/1".into())
    );
    client.put("a/2", "Mg==").unwrap();
    let second = client.news(1, &watched(first["revision"].as_u64().unwrap()));
    assert_eq!(second["changes"][0]["value"], "Mg==");
    assert_eq!(second["reset"], false);
    let seen = second["revision"].as_u64().unwrap();
    let cluster = cluster.restart();
    let delete = json!({"transact": {"writes": [{"key": "a/1", "value": null}]}});
    client.ask(delete).unwrap();
    let third = client.news(1, &watched(seen));
    assert_eq!(third["changes"][0]["key"], "a/1");
    assert_eq!(third["changes"][0]["value"], Value::Null);
    // Revoking the grant also ends the watch.
    let remove = vec!["kv:rw:a/".parse().unwrap()];
    cluster.propose(Command::SetGrants { node_id: client.id, add: Vec::new(), remove });
    cluster.propose(Command::Put {
        key: "a/3".into(),
        value: zlayer_core::record::Value::default(),
        if_revision: None,
    });
    let ticket = client.next_ticket();
    client.client.next(ticket, 1, watched(third["revision"].as_u64().unwrap()));
    assert!(matches!(refusal(client.answer(ticket)), Refusal::NotGranted { .. }));
}

#[test]
fn node_events_omit_the_details_that_operators_entered() {
    let cluster = Cluster::with_clients();
    let (worker, _) = cluster.enrol();
    let mut client = cluster.client(&["nodes:read"]);
    let page = client.read(json!({"list_nodes": {"selector": "", "after_id": 0}}));
    assert_eq!(page["items"][0]["id"], worker);
    let after = page["revision"].as_u64().unwrap();
    let drain = Command::SetDraining {
        node_id: worker,
        draining: true,
        force: false,
        keep_serving: false,
        reason: "secret".into(),
    };
    cluster.token();
    cluster.propose(Command::By { actor: "alice".into(), command: Box::new(drain) });
    let news = client.news(1, &Watched::Events { after });
    let event = &news["items"][0];
    assert_eq!(
        (event["kind"].clone(), event["node"]["id"].clone()),
        ("drain_started".into(), worker.into())
    );
    assert!(!news.to_string().contains("secret") && !news.to_string().contains("alice"), "{news}");
    let mut auditor = cluster.client(&["events:read"]);
    let news = auditor.news(1, &Watched::Events { after }).to_string();
    assert!(news.contains("secret") && news.contains("alice") && news.contains("token_created"));
}

#[test]
fn a_client_cannot_open_a_session_and_a_removed_client_cannot_call() {
    let cluster = Cluster::with_clients();
    let mut client = cluster.client(&["kv:r:"]);
    assert_eq!(client.read(json!({"get_value": {"key": "a"}})), json!([]));
    cluster.remove(client.id);
    assert!(matches!(
        client.ask(json!({"get_value": {"key": "a"}})),
        Ok(AdminResponse::Outcome(Outcome::Refused { .. }))
    ));
}

#[test]
fn waiting_for_more_locks_than_fit_into_one_call_reports_each_grant() {
    const LOCKS: usize = 1_100;
    let cluster = Cluster::with_clients();
    let (mut holder, mut waiter) = (cluster.client(&["lock:"]), cluster.client(&["lock:"]));
    let names: Vec<String> = (0..LOCKS).map(|n| format!("many/{n}")).collect();
    let held: Vec<_> = names.iter().map(|name| holder.acquire(name, None).0).collect();
    let fences: Vec<_> = held.into_iter().map(|ticket| holder.granted(ticket)).collect();
    let waiting: Vec<_> = names.iter().map(|name| waiter.acquire(name, None).0).collect();
    for (name, fence) in names.iter().zip(&fences) {
        holder.release(name, *fence);
    }
    for ticket in waiting {
        waiter.granted(ticket);
    }
}

#[test]
fn revoking_a_grant_loses_only_the_locks_that_it_covered() {
    let time = PausedTime::new();
    let cluster = Cluster::paused(&time);
    let mut client = cluster.client(&["lock:a", "lock:b"]);
    let (kept, kept_ended) = client.acquire("a", None);
    let (lost, lost_ended) = client.acquire("b", None);
    let fence = client.granted(kept);
    client.granted(lost);
    let remove = vec!["lock:b".parse().unwrap()];
    cluster.propose(Command::SetGrants { node_id: client.id, add: Vec::new(), remove });
    // Advance until both locks are due for renewal, but have not expired.
    time.now_ms.fetch_add(TTL_MS / 2, Ordering::SeqCst);
    let AdminResponse::Document(end) = client.answer(lost_ended).unwrap() else { panic!("no end") };
    assert!(end["lost"].is_string(), "{end}");
    client.release("a", fence);
    let end = client.answer(kept_ended).unwrap();
    assert_eq!(end, AdminResponse::Document(json!({"lost": null})));
}

#[test]
fn closing_a_waiting_watch_removes_it() {
    let cluster = Cluster::with_clients();
    let mut client = cluster.client(&["kv:r:"]);
    let watched = Watched::Values { prefix: "quiet/".into(), after: 0 };
    let after = client.news(1, &watched)["revision"].as_u64().unwrap();
    let ticket = client.next_ticket();
    client.client.next(ticket, 1, Watched::Values { prefix: "quiet/".into(), after });
    cluster.wait_metric("watches", 1);
    client.client.close_watch(1);
    cluster.wait("the end of the watch", |cluster| cluster.metric("watches") == 0);
}

#[test]
fn many_short_values_fit_into_the_parts_of_a_watch() {
    const KEYS: u64 = 12_800;
    let cluster = Cluster::with_clients();
    for first in (0..KEYS).step_by(128) {
        let write = |n| Write {
            key: format!("{n}"),
            value: Some(zlayer_core::record::Value::default()),
            binding: None,
        };
        let writes = (first..first + 128).map(write).collect();
        cluster.propose(Command::Transact { conditions: Vec::new(), writes });
    }
    let mut client = cluster.client(&["kv:r:"]);
    let (mut seen, mut more) = (0, true);
    while more {
        let part = client.news(1, &Watched::Values { prefix: String::new(), after: 0 });
        seen += part["changes"].as_array().unwrap().len() as u64;
        more = part["more"].as_bool().unwrap();
    }
    assert_eq!(seen, KEYS);
}

#[test]
fn session_locks_need_no_grant_but_are_limited_and_cannot_queue() {
    let cluster = Cluster::with_clients();
    let mut client = cluster.client(&[]);
    let name = |n: usize| format!("session/{}/{n}", client.id);
    let names: Vec<String> = (0..=256).map(name).collect();
    let (queued, _) = client.acquire(&names[0], None);
    assert!(matches!(refusal(client.answer(queued)), Refusal::Invalid { .. }));
    for name in &names[..256] {
        let (ticket, _) = client.acquire(name, Some(0));
        client.granted(ticket);
    }
    let (beyond, _) = client.acquire(&names[256], Some(0));
    assert!(matches!(refusal(client.answer(beyond)), Refusal::Invalid { .. }));
}
