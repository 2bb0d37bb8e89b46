//! Resident and allocated memory of the server for each connected worker. The workers run in a process of their own.

#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.
#![allow(clippy::print_stdout, reason = "the child tells the parent over it")]

#[allow(dead_code, reason = "shared with the tests of the worker port")]
#[path = "../server/cluster.rs"]
mod cluster;
#[path = "../session/pki.rs"]
mod pki;
#[path = "../session/ports.rs"]
mod ports;

use std::alloc::{GlobalAlloc, Layout, System};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::runtime::Runtime;
use zlayer_client::session::{Link, LinkEvent, Transport, Trust};
use zlayer_core::command::Outcome;
use zlayer_core::events::record::EventRecord;
use zlayer_core::record::TokenRole;
use zlayer_requests::AdminResponse;
use zlayer_wire::v1::coordination_service_client::CoordinationServiceClient;
use zlayer_wire::v1::{AcquireLockRequest, Hello, ReportStatusRequest, WatchValuesRequest};

use cluster::Cluster;
use pki::{CLUSTER, Leaf};

/// Environment variable with the path of the certificates for the child process.
const CERTIFICATES: &str = "ZLAYER_MEMORY_TEST_CERTIFICATES";

/// Connections that warm up the server's threads, buffers and allocator before the first measurement.
const WARM_UP: usize = 100;
const MEASURED: usize = 500;

/// How often all workers reconnect before the last measurement: reused memory may be more fragmented than fresh memory.
const RECONNECTS: usize = 3;

/// The system's allocator, with a count of the bytes that are allocated.
struct Counting(AtomicU64);

#[global_allocator]
static ALLOCATOR: Counting = Counting(AtomicU64::new(0));

/// Bytes of a block, with the header and the rounding of a usual heap.
fn block_bytes(size: usize) -> u64 {
    (size as u64 + 8).next_multiple_of(16)
}

// SAFETY: each call is forwarded unchanged to the system allocator.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.0.fetch_add(block_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.0.fetch_add(block_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        self.0.fetch_sub(block_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        self.0.fetch_add(block_bytes(size), Ordering::Relaxed);
        self.0.fetch_sub(block_bytes(layout.size()), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.realloc(block, layout, size) }
    }
}

/// Return the bytes that this process currently has allocated. Resident memory would miss a few KiB
/// per worker, which fit into the memory freed after enrolment.
fn allocated_bytes() -> u64 {
    ALLOCATOR.0.load(Ordering::Relaxed)
}

/// Heap bytes of an event's strings (the node's name, and how the connection ended), including the
/// allocator's rounding.
const EVENT_TEXT_BYTES: u64 = 96;

/// Environment variable that marks a measuring process. Each measurement has its own process,
/// because memory freed by an earlier measurement would hide new allocations.
const MEASURING: &str = "ZLAYER_MEMORY_TEST_MEASURING";

/// Most of the memory is in the buffers of `h2`, which become resident once the fleet has
/// reconnected.
#[test]
fn a_worker_over_grpc_costs_at_most_50_kib() {
    run("a_worker_over_grpc_costs_at_most_50_kib", Transport::Grpc, resident_bytes, 50 * 1024);
}

#[test]
fn a_worker_on_the_compact_transport_costs_at_most_8_kib() {
    run(
        "a_worker_on_the_compact_transport_costs_at_most_8_kib",
        Transport::Compact,
        allocated_bytes,
        8 * 1024,
    );
}

/// The one test whose workers make calls.
const WITH_CALLS: &str = "a_worker_with_a_lock_and_a_watch_costs_at_most_10_kib";

#[test]
fn a_worker_with_a_lock_and_a_watch_costs_at_most_10_kib() {
    run(WITH_CALLS, Transport::Compact, allocated_bytes, 10 * 1024);
}

/// Run this process's role in a test. `bytes_max` is the memory budget of one worker, with mutual
/// TLS and both streams open.
fn run(test: &str, transport: Transport, used: fn() -> u64, bytes_max: u64) {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", test, "--nocapture"]);
    if let Ok(certificates) = std::env::var(CERTIFICATES) {
        swarm(Path::new(&certificates), transport, test == WITH_CALLS);
    } else if std::env::var(MEASURING).is_ok() {
        measure(child, used, bytes_max);
    } else {
        assert!(child.env(MEASURING, "1").status().unwrap().success());
    }
}

fn measure(child: Command, used: fn() -> u64, bytes_max: u64) {
    let cluster = Cluster::start();
    write_papers(&cluster, &enrol(&cluster, WARM_UP + MEASURED));
    let mut swarm = start_swarm(child, &cluster);
    let mut said = BufReader::new(swarm.stdout.take().unwrap()).lines();
    let mut ask = swarm.stdin.take().unwrap();
    let mut open = |connections: usize| {
        writeln!(ask, "go").unwrap();
        while !said.next().unwrap().unwrap().contains("connections are open") {}
        cluster.wait("all are connected, and no more", |cluster| {
            let counts = ["connected_workers", "open_connections"].map(|name| cluster.metric(name));
            counts == [connections as u64; 2]
        });
        // Subtract the retained events. They have their own limit, so they do not keep growing with
        // reconnects.
        let event_bytes = size_of::<EventRecord>() as u64 + EVENT_TEXT_BYTES;
        used() - cluster.metric("events_kept_liveness") * event_bytes
    };
    let before = open(WARM_UP);
    let each: Vec<u64> = (0..RECONNECTS)
        .map(|_| open(WARM_UP + MEASURED).saturating_sub(before) / MEASURED as u64)
        .collect();
    drop(ask);
    assert!(swarm.wait().unwrap().success());
    println!("bytes for each connected worker: {each:?}");
    assert!(each.iter().all(|bytes| *bytes <= bytes_max), "{each:?} for each connected worker");
}

/// Enrol this many nodes at once; return their certificates.
fn enrol(cluster: &Cluster, nodes: usize) -> Vec<Leaf> {
    cluster.wait("grants", |cluster| cluster.metric("feature_level") >= 3);
    let jti = format!("{:032x}", cluster.next_number());
    let grants = ["kv:rw:", "lock:"].map(|grant| grant.parse().unwrap());
    cluster.create_token(&jti, nodes as u32, TokenRole::Worker, grants.into());
    for _ in 0..nodes {
        cluster.node.submit(cluster.next_number(), cluster.redeem(jti.clone()));
    }
    let mut leaves = Vec::new();
    while leaves.len() < nodes {
        leaves.extend(cluster.drain(cluster::PATIENCE).into_iter().map(|done| match done.result {
            Ok(AdminResponse::Outcome(Outcome::Redeemed { node_id, .. })) => {
                cluster.ca.worker(node_id)
            }
            other => panic!("{other:?}"),
        }));
    }
    leaves
}

fn write_papers(cluster: &Cluster, leaves: &[Leaf]) {
    let leaves: Vec<_> = leaves.iter().map(|leaf| (&leaf.cert, &leaf.key)).collect();
    let certificates = serde_json::json!({
        "address": cluster.address().to_string(), "ca": cluster.ca.pem, "leaves": leaves,
    });
    std::fs::write(cluster.path("certificates"), certificates.to_string()).unwrap();
}

fn start_swarm(mut child: Command, cluster: &Cluster) -> Child {
    child
        .env(CERTIFICATES, cluster.path("certificates"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Resident memory of this process, bytes.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    let kib: u64 = resident.trim().strip_suffix(" kB").unwrap().parse().unwrap();
    kib * 1024
}

/// The child process: opens as many connections as requested, and keeps them until its input ends.
fn swarm(certificates: &Path, transport: Transport, makes_calls: bool) {
    let certificates: serde_json::Value =
        serde_json::from_slice(&std::fs::read(certificates).unwrap()).unwrap();
    let leaves: Vec<(String, String)> =
        serde_json::from_value(certificates["leaves"].clone()).unwrap();
    let address = certificates["address"].as_str().unwrap();
    let trust = Trust::of_servers(CLUSTER, certificates["ca"].as_str().unwrap()).unwrap();
    let runtime = Runtime::new().unwrap();
    let mut links = Vec::new();
    let mut asked = std::io::stdin().lines();
    for leaves in std::iter::once(&leaves[..WARM_UP]).chain([&leaves[..]; RECONNECTS]) {
        asked.next().unwrap().unwrap();
        links.clear();
        let opening = stream::iter(leaves).enumerate().map(async |(number, leaf)| {
            let mut link = connect(address, &trust, leaf, transport).await;
            let watch = if makes_calls {
                Some(lock_and_watch(&mut link, &trust, number).await)
            } else {
                None
            };
            (link, watch)
        });
        links = runtime.block_on(opening.buffer_unordered(4).collect::<Vec<_>>());
        println!("{} connections are open", links.len());
    }
    // Wait until the parent closes this process's input, or exits.
    assert!(asked.next().is_none());
}

/// Open a worker's connection with both streams, and send a few beats.
async fn connect(
    address: &str,
    trust: &Trust,
    (certificate, key): &(String, String),
    transport: Transport,
) -> Link {
    let identity = trust.client(certificate, key).unwrap();
    let timeout = Duration::from_secs(12);
    let mut link = Link::open(address, trust, &identity, timeout, transport).await.unwrap();
    assert_eq!(link.transport(), transport);
    let hello = Hello { incarnation: 7, version: "0".into(), ..Hello::default() };
    let mut watched = false;
    for seq in 1..=4 {
        let hello = (seq == 1).then(|| hello.clone());
        link.send(ReportStatusRequest { seq, hello, ..ReportStatusRequest::default() });
        loop {
            match std::future::poll_fn(|cx| link.poll_event(cx)).await {
                LinkEvent::Ack(ack) if ack.seq == seq => break,
                LinkEvent::Assignments(_) => watched = true,
                LinkEvent::Ack(_) => {}
                LinkEvent::WatchEnded(failure) | LinkEvent::Ended(failure) => panic!("{failure}"),
            }
        }
        if seq == 1 {
            link.watch(0);
        }
    }
    while !watched {
        match std::future::poll_fn(|cx| link.poll_event(cx)).await {
            LinkEvent::Assignments(_) => watched = true,
            LinkEvent::Ack(_) => {}
            LinkEvent::WatchEnded(failure) | LinkEvent::Ended(failure) => panic!("{failure}"),
        }
    }
    link
}

/// Take a lock of this worker's own, and return an open watch of values.
async fn lock_and_watch(link: &mut Link, trust: &Trust, number: usize) -> impl Sized + use<> {
    let mut client = CoordinationServiceClient::with_origin(link.requests(), trust.origin());
    let (name, holder) = (format!("lock-{number}"), format!("{number:032x}"));
    let lock =
        AcquireLockRequest { name, holder, owner: "worker".into(), ttl_ms: 300_000, queue: false };
    let calls = async {
        client.acquire_lock(lock).await.unwrap();
        let mut watch = client.watch_values(WatchValuesRequest::default()).await.unwrap();
        watch.get_mut().message().await.unwrap();
        watch
    };
    let driving = stream::poll_fn(|cx| link.poll_event(cx).map(Some)).for_each(async |event| {
        assert!(!matches!(event, LinkEvent::Ended(_)), "{event:?}");
    });
    tokio::select! {
        watch = calls => watch,
        () = driving => unreachable!(),
    }
}
