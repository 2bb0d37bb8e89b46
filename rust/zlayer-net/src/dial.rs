//! Connects to a host name that may resolve to several addresses, not all of which need to be
//! reachable.

use std::collections::HashSet;
use std::fmt::Display;
use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::net::lookup_host;
use tokio::time::sleep;

/// Delay before the next address is dialled in parallel. Most handshakes are done by then, and
/// several addresses fit into a one-second dial.
const STAGGER_DELAY: Duration = Duration::from_millis(300);

/// Resolve these `host:port` names concurrently, and connect to one of their addresses. The
/// addresses are dialled in order, each [`STAGGER_DELAY`] after the previous one or as soon as that
/// has failed. The first connection wins; the other dials are dropped.
///
/// # Errors
/// What was wrong with each name and each address, as one line.
pub async fn dial_any<T, E: Display, F: Future<Output = Result<T, E>>>(
    names: &[&str],
    open: impl Fn(SocketAddr) -> F,
) -> Result<T, String> {
    let is_one_name = names.len() == 1;
    let lookups = join_all(names.iter().map(|name| async move {
        let lookup = lookup_host(*name).await;
        lookup.map(Vec::from_iter).map_err(|error| {
            let reason = format!("can't resolve the name: {error}");
            if is_one_name { reason } else { format!("{name}: {reason}") }
        })
    }));
    let mut failures = Vec::new();
    let mut addresses = Vec::new();
    for lookup in lookups.await {
        match lookup {
            Ok(resolved) => addresses.extend(resolved),
            Err(reason) => failures.push(reason),
        }
    }
    let mut seen = HashSet::new();
    addresses.retain(|address| seen.insert(*address));
    if addresses.is_empty() && failures.is_empty() {
        return Err("the host name does not resolve to any address".into());
    }
    race_connections(addresses, failures, open).await
}

async fn race_connections<T, E: Display, F: Future<Output = Result<T, E>>>(
    addresses: Vec<SocketAddr>,
    mut failures: Vec<String>,
    open: impl Fn(SocketAddr) -> F,
) -> Result<T, String> {
    let is_one = addresses.len() == 1;
    let mut waiting = addresses.into_iter();
    let mut dials = FuturesUnordered::new();
    loop {
        if let Some(address) = waiting.next() {
            let dial = open(address);
            dials.push(async move {
                let opened = dial.await;
                opened.map_err(|reason| {
                    if is_one { reason.to_string() } else { format!("{address}: {reason}") }
                })
            });
        } else if dials.is_empty() {
            return Err(failures.join("; "));
        }
        let next = async {
            // After the last address there is no further dial to start.
            if waiting.len() == 0 { pending::<()>().await } else { sleep(STAGGER_DELAY).await }
        };
        tokio::select! {
            Some(dialled) = dials.next() => match dialled {
                Ok(opened) => return Ok(opened),
                Err(reason) => failures.push(reason),
            },
            () = next => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::sync::Mutex;

    use tokio::time::Instant;

    use super::*;

    fn addresses(ports: &[u16]) -> Vec<SocketAddr> {
        ports.iter().map(|port| ([192, 0, 2, 1], *port).into()).collect()
    }

    /// A network whose port 1 never answers, 2 refuses, and 3 opens after some time.
    async fn dialled(address: SocketAddr) -> Result<u16, &'static str> {
        match address.port() {
            1 => pending().await,
            2 => Err("refused"),
            port => {
                sleep(Duration::from_millis(50)).await;
                Ok(port)
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_delays_the_next_dial_only_briefly() {
        let began = Instant::now();
        let opened = race_connections(addresses(&[1, 1, 3]), Vec::new(), dialled).await;
        assert_eq!(opened, Ok(3));
        assert_eq!(began.elapsed(), 2 * STAGGER_DELAY + Duration::from_millis(50));
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_refusal_the_next_address_is_dialled_immediately() {
        let began = Instant::now();
        assert_eq!(race_connections(addresses(&[2, 2, 4]), Vec::new(), dialled).await, Ok(4));
        assert_eq!(began.elapsed(), Duration::from_millis(50));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_first_address_may_still_win() {
        let asked = Mutex::new(Vec::new());
        let opened = race_connections(addresses(&[5, 1]), Vec::new(), |address| {
            asked.lock().unwrap().push(address.port());
            async move {
                sleep(2 * STAGGER_DELAY).await;
                dialled(address).await
            }
        });
        assert_eq!(opened.await, Ok(5));
        assert_eq!(*asked.lock().unwrap(), [5, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_error_lists_every_failure() {
        let result = race_connections(addresses(&[2]), Vec::new(), dialled).await;
        assert_eq!(result, Err("refused".into()));
        let result = race_connections(addresses(&[2, 2]), vec!["x: unknown".into()], dialled).await;
        assert_eq!(result, Err("x: unknown; 192.0.2.1:2: refused; 192.0.2.1:2: refused".into()));
    }

    #[tokio::test]
    async fn names_are_looked_up_and_no_address_is_dialled_twice() {
        let count = Mutex::new(0);
        let error = dial_any(&["127.0.0.1:9", "127.0.0.1:9", "no-such-host.invalid:9"], |_| {
            *count.lock().unwrap() += 1;
            async { Err::<(), _>("refused") }
        });
        let error = error.await.unwrap_err();
        assert!(error.contains("no-such-host.invalid:9: can't resolve"), "{error}");
        assert!(error.ends_with("; refused"), "{error}");
        assert_eq!(*count.lock().unwrap(), 1);
    }
}
