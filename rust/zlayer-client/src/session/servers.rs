//! The servers that a session or a client may use, in the order in which they are dialled.

use std::sync::Arc;

use super::backoff::Jitter;
use super::options::{SERVERS_MAX, parse_server};

/// The configured servers, then those that the cluster announced, each once.
#[derive(Debug)]
pub(crate) struct Servers {
    configured: Vec<Arc<str>>,
    learned: Vec<String>,
    all: Vec<Arc<str>>,
    /// The server of the next dial, or of the last one. Need not be listed any more.
    next: Arc<str>,
}

impl Servers {
    /// Build the list, which needs at least one configured server. `pick` gets the last index, and
    /// returns the index of the first server to dial.
    pub(crate) fn new(
        configured: &[String],
        learned: &[String],
        pick: impl FnOnce(u64) -> u64,
    ) -> Self {
        let configured: Vec<Arc<str>> =
            configured.iter().map(|server| server.as_str().into()).collect();
        let all = merge(&configured, learned);
        let next = Arc::clone(&all[pick(all.len() as u64 - 1) as usize]);
        Self { configured, learned: learned.to_vec(), all, next }
    }

    /// The server to dial.
    pub(crate) fn next(&self) -> Arc<str> {
        Arc::clone(&self.next)
    }

    /// Number of servers, the configured ones included.
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Advance to the next server in the list.
    pub(crate) fn advance(&mut self) {
        let index = self.all.iter().position(|server| *server == self.next);
        let next = index.map_or(0, |index| (index + 1) % self.all.len());
        self.next = Arc::clone(&self.all[next]);
    }

    /// Begin a round at a random other server, and end it with `lost`. If all workers that lose a
    /// server moved to the next one, that server would get twice its share.
    pub(crate) fn leave(&mut self, lost: &str, jitter: &mut Jitter) {
        let index = self.all.iter().position(|server| **server == *lost);
        self.all.rotate_left(index.map_or(0, |index| index + 1));
        let others = self.all.len() - usize::from(index.is_some());
        self.all[..others].rotate_left(jitter.upto(others.saturating_sub(1) as u64) as usize);
        self.next = Arc::clone(&self.all[0]);
    }

    /// Dial this server next.
    pub(crate) fn return_to(&mut self, server: &Arc<str>) {
        self.next = Arc::clone(server);
    }

    /// Dial the server at this address next, if it is in the list; return whether it is.
    pub(crate) fn choose(&mut self, address: &str) -> bool {
        let known = self.all.iter().find(|server| ***server == *address).cloned();
        let is_known = known.is_some();
        self.next = known.unwrap_or_else(|| Arc::clone(&self.next));
        is_known
    }

    /// Replace the servers that the cluster announced. Returns the new list if it differs. Invalid
    /// addresses are skipped, and an empty list changes nothing.
    pub(crate) fn learn(&mut self, announced: &[String]) -> Option<Vec<String>> {
        let readable = announced.iter().filter_map(|server| parse_server(server).ok());
        let learned: Vec<String> = readable.take(SERVERS_MAX).collect();
        if learned.is_empty() || learned == self.learned {
            return None;
        }
        self.all = merge(&self.configured, &learned);
        self.learned.clone_from(&learned);
        Some(learned)
    }
}

fn merge(configured: &[Arc<str>], learned: &[String]) -> Vec<Arc<str>> {
    let mut all = Vec::with_capacity(configured.len() + learned.len());
    for server in configured.iter().cloned().chain(learned.iter().map(|s| s.as_str().into())) {
        if !all.contains(&server) {
            all.push(server);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(servers: &[&str]) -> Vec<String> {
        servers.iter().map(|server| (*server).to_owned()).collect()
    }

    /// The servers in the order of `count` dials.
    fn dials(servers: &mut Servers, count: usize) -> Vec<String> {
        let mut dialled = Vec::new();
        for _ in 0..count {
            dialled.push(servers.next().to_string());
            servers.advance();
        }
        dialled
    }

    #[test]
    fn configured_servers_come_first_and_each_one_once() {
        let mut servers = Servers::new(&texts(&["c:1", "a:1"]), &texts(&["a:1", "b:1"]), |_| 0);
        assert_eq!(dials(&mut servers, 4), ["c:1", "a:1", "b:1", "c:1"]);
    }

    #[test]
    fn a_lost_server_is_the_last_of_the_next_round() {
        for (listed, lost) in [("a:1 b:1 c:1 d:1", "b:1"), ("a:1", "a:1")] {
            let listed = texts(&listed.split(' ').collect::<Vec<_>>());
            for seed in 0..20 {
                let mut servers = Servers::new(&listed, &[], |_| 0);
                servers.leave(lost, &mut Jitter::new(seed));
                let mut round = dials(&mut servers, listed.len());
                assert_eq!(round[listed.len() - 1], lost);
                round.sort();
                assert_eq!(round, listed);
            }
        }
    }

    #[test]
    fn the_first_dial_may_go_to_a_learned_server() {
        let servers = Servers::new(&texts(&["c:1"]), &texts(&["a:1", "b:1"]), |last| last);
        assert_eq!(&*servers.next(), "b:1");
    }

    #[test]
    fn learned_servers_are_replaced_and_configured_ones_stay() {
        let mut servers = Servers::new(&texts(&["c:1"]), &[], |_| 0);
        let announced = texts(&["a:1", "no address", "b:1"]);
        assert_eq!(servers.learn(&announced), Some(texts(&["a:1", "b:1"])));
        assert_eq!(servers.learn(&announced), None, "the same again");
        assert_eq!(dials(&mut servers, 3), ["c:1", "a:1", "b:1"]);
        assert_eq!(servers.learn(&texts(&["d:1"])), Some(texts(&["d:1"])));
        assert_eq!(dials(&mut servers, 3), ["c:1", "d:1", "c:1"]);
        assert_eq!(servers.learn(&texts(&["?"])), None);
        assert_eq!(servers.learn(&[]), None);
        assert_eq!(dials(&mut servers, 2), ["d:1", "c:1"]);
    }

    #[test]
    fn an_unlisted_server_is_followed_by_the_first_listed_one() {
        let mut servers = Servers::new(&texts(&["c:1"]), &texts(&["a:1"]), |last| last);
        servers.learn(&texts(&["b:1"]));
        assert_eq!(dials(&mut servers, 3), ["a:1", "c:1", "b:1"]);
        let gone = "a:1".into();
        servers.return_to(&gone);
        assert_eq!(dials(&mut servers, 2), ["a:1", "c:1"]);
    }
}
