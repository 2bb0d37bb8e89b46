//! The TCP keepalive that the default timeouts of servers and workers result in.

use std::net::TcpStream;
use std::time::Duration;

use socket2::SockRef;
use zlayer_client::session::Timing;
use zlayer_net::accept::{bind, set_up};
use zlayer_requests::options::ServerLimits;

#[test]
fn a_dead_host_is_noticed_within_10_s() {
    let listener = bind("127.0.0.1:0").unwrap();
    let stream = TcpStream::connect(listener.local_addr()).unwrap();
    let user_timeout = Duration::from_millis(ServerLimits::default().tcp_user_timeout_ms);
    set_up(&stream, user_timeout).unwrap();
    let socket = SockRef::from(&stream);
    let probe_from = socket.tcp_keepalive_time().unwrap();
    let probe_each = socket.tcp_keepalive_interval().unwrap();
    assert_eq!(socket.tcp_user_timeout().unwrap(), Some(user_timeout));
    // The kernel checks the user timeout whenever a probe is due.
    let mut noticed = probe_from + probe_each;
    while noticed < user_timeout {
        noticed += probe_each;
    }
    assert!(noticed + probe_each <= Duration::from_secs(10), "{noticed:?} + {probe_each:?}");
    assert!(socket.keepalive().unwrap() && stream.nodelay().unwrap());
}

#[test]
fn a_worker_sends_six_keepalive_probes_before_giving_up() {
    let listener = bind("127.0.0.1:0").unwrap();
    let stream = TcpStream::connect(listener.local_addr()).unwrap();
    let timeout_ms = Timing::default().tcp_user_timeout_ms;
    set_up(&stream, Duration::from_millis(timeout_ms)).unwrap();
    let socket = SockRef::from(&stream);
    let probing_secs = timeout_ms / 1_000 - socket.tcp_keepalive_time().unwrap().as_secs();
    assert_eq!(probing_secs / socket.tcp_keepalive_interval().unwrap().as_secs(), 6);
}
