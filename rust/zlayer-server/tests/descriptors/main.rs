//! Tests that sockets leave file descriptors for the log when the limit is low. The limit applies
//! to the whole process, so this test has its own binary.

#![allow(clippy::unwrap_used, clippy::expect_used)] // A test fails by panicking.

#[allow(dead_code, reason = "shared with the tests of the worker port")]
#[path = "../server/cluster.rs"]
mod cluster;
#[path = "../session/pki.rs"]
mod pki;
#[path = "../session/ports.rs"]
mod ports;

use std::fs::File;
use std::io::Read;
use std::net::TcpStream;
use std::os::fd::AsRawFd;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use cluster::{Cluster, PATIENCE};

/// Files that the process may open.
const FILES_MAX: u64 = 256;

#[test]
fn accepted_sockets_leave_descriptors_for_the_log() {
    let before = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(FILES_MAX), ..before }).unwrap();
    let cluster = Cluster::limited(|limits| {
        // Use long timeouts, so that the server closes no socket during the test.
        limits.first_byte_timeout_ms = 60_000;
        limits.handshake_timeout_ms = 60_000;
    });
    let mut files = vec![File::open("/dev/null").unwrap()];
    while files.last().unwrap().as_raw_fd() < 180 {
        files.push(File::open("/dev/null").unwrap());
    }
    // Both ends of each connection are in this process, so 38 connections reach into the reserved
    // descriptors.
    let mut sockets: Vec<TcpStream> =
        (0..38).map(|_| TcpStream::connect(cluster.address()).unwrap()).collect();
    let mut last = sockets.pop().unwrap();
    last.set_read_timeout(Some(PATIENCE)).unwrap();
    assert!(last.read(&mut [0; 1]).is_ok_and(|bytes| bytes == 0), "closed at once");
    cluster.wait_metric("refused_connections_total_no_descriptors", 1);
    let spare: Vec<_> = (0..16).map(|_| File::open("/dev/null").unwrap()).collect();
    drop(spare);
    cluster.enrol();
    drop(sockets);
    drop(files);
}
