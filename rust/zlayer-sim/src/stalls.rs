//! Simulation of three servers on a host that stalls repeatedly. At the end, the leader is lost.
//!
//! The clocks and the leader's lease are the core's own. Heartbeats and election timeouts are a
//! small model of openraft's; there is no log. Each server has its own election timeout, as happens
//! while that setting is changed.
//!
//! * **`steady`**: while all servers stall together, no election starts, and the leader does not
//!   step down.
//! * **`one_leader`**: once another server is elected, the former leader never regards its
//!   leadership as confirmed.
//! * **`replaced`**: a leader that stalls alone or is cut off is replaced within the followers'
//!   timeouts.

use std::collections::VecDeque;
use std::time::Duration;

use zlayer_core::servers::running_time::{PROMISE_MIN, RunningClock, leader_lease_remaining};

use crate::Ms;
use crate::rng::{SimRng, Stream};

const STALLS: usize = 50;
const CHECK_IN_MS: Ms = 50;
const HEARTBEAT: Duration = Duration::from_millis(100);
const LEADER: usize = 0;
const FOLLOWERS: [usize; 2] = [1, 2];

/// A bug that can be planted in a [`StallWorld`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StallBug {
    /// Election timeouts count real time instead of running time.
    RealTimeouts,
    /// The leader's lease counts running time instead of real time.
    LeaseInRunningTime,
    /// The leader assumes that the followers have the same timeout as itself.
    OwnPromise,
}

/// The moment at which a heartbeat was sent, on both of the leader's clocks.
#[derive(Debug, Clone, Copy, Default)]
struct Sent {
    real: Duration,
    running: Duration,
}

struct Server {
    clock: RunningClock,
    /// How long the server refuses to vote after a heartbeat. It starts an election after twice
    /// that time.
    promise: Duration,
    stalled_until: Ms,
    check_in_at: Ms,
    /// Heartbeats or their acks, with their arrival times.
    inbox: VecDeque<(Ms, Sent)>,
    /// Running time of the last heartbeat that the server sent or received.
    heartbeat_at: Duration,
}

/// One seeded run of the stall simulation.
pub struct StallWorld {
    rng: SimRng,
    bug: Option<StallBug>,
    now: Ms,
    servers: [Server; 3],
    /// The newest heartbeat that a follower has acknowledged.
    acked: Sent,
    is_leader_cut_off: bool,
    is_replaced: bool,
}

impl StallWorld {
    /// Create the world for a seed.
    pub fn new(seed: u64, bug: Option<StallBug>) -> Self {
        let mut rng = SimRng::new(seed, Stream::Faults);
        let servers = [(); 3].map(|()| Server {
            clock: RunningClock::START,
            promise: PROMISE_MIN * [1, 1, 2, 7][rng.below(4) as usize],
            stalled_until: 0,
            check_in_at: 0,
            inbox: VecDeque::new(),
            heartbeat_at: Duration::ZERO,
        });
        let acked = Sent::default();
        Self { rng, bug, now: 0, servers, acked, is_leader_cut_off: false, is_replaced: false }
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the name of the violated invariant.
    pub fn run(mut self) -> Result<(), &'static str> {
        for _ in 0..STALLS {
            let calm = self.rng.between(150, 1_000);
            let stall = self.rng.between(500, 5_000);
            self.run_for(calm)?;
            for server in &mut self.servers {
                server.stalled_until = self.now + stall + self.rng.below(30);
            }
            self.now += stall;
            self.run_for(150)?;
            if self.is_replaced || !self.leader_has_quorum() {
                return Err("steady");
            }
        }
        let longest = FOLLOWERS.map(|id| self.servers[id].promise).into_iter().max();
        let timeout = 2 * longest.unwrap_or_default().as_millis() as Ms + 50;
        self.is_leader_cut_off = true;
        if self.rng.once_in(2) {
            self.servers[LEADER].stalled_until = self.now + timeout;
        }
        self.run_for(timeout)?;
        if !self.is_replaced {
            return Err("replaced");
        }
        self.run_for(1_000)
    }

    fn running_time(&self, id: usize) -> Duration {
        let real = Duration::from_millis(self.now);
        if self.bug == Some(StallBug::RealTimeouts) {
            real
        } else {
            self.servers[id].clock.now(real)
        }
    }

    fn leader_has_quorum(&self) -> bool {
        self.running_time(LEADER) < self.acked.running + self.servers[LEADER].promise
    }

    fn leader_is_confirmed(&self) -> bool {
        let real_age = Duration::from_millis(self.now).saturating_sub(self.acked.real);
        let promise = self.servers[LEADER].promise;
        match self.bug {
            Some(StallBug::LeaseInRunningTime) => {
                let age = self.running_time(LEADER).saturating_sub(self.acked.running);
                leader_lease_remaining(age, promise).is_some()
            }
            Some(StallBug::OwnPromise) => real_age < promise,
            _ => leader_lease_remaining(real_age, promise).is_some(),
        }
    }

    fn run_for(&mut self, time: Ms) -> Result<(), &'static str> {
        for _ in 0..time {
            self.now += 1;
            // Timers fire before the sockets are read, which is the worst case.
            self.is_replaced |= self.followers_elect();
            for id in 0..self.servers.len() {
                if self.servers[id].stalled_until <= self.now {
                    self.step(id);
                }
            }
            if self.is_replaced && self.leader_is_confirmed() {
                return Err("one_leader");
            }
        }
        Ok(())
    }

    /// Whether one follower starts an election, and the other votes for it.
    fn followers_elect(&self) -> bool {
        let is_silent = |id: usize, promises: u32| {
            let server = &self.servers[id];
            server.stalled_until <= self.now
                && self.running_time(id) > server.heartbeat_at + server.promise * promises
        };
        let [first, second] = FOLLOWERS;
        is_silent(first, 2) && is_silent(second, 1) || is_silent(second, 2) && is_silent(first, 1)
    }

    fn step(&mut self, id: usize) {
        let now = self.now;
        let real = Duration::from_millis(self.now);
        let server = &mut self.servers[id];
        if server.check_in_at <= now {
            server.clock.check_in(real, Duration::from_millis(CHECK_IN_MS));
            server.check_in_at = now + CHECK_IN_MS;
        }
        let running = self.running_time(id);
        while let Some(&(_, sent)) = self.servers[id].inbox.front().filter(|(at, _)| *at <= now) {
            self.servers[id].inbox.pop_front();
            if id != LEADER {
                self.servers[id].heartbeat_at = running;
                self.send(LEADER, sent);
            } else if sent.real > self.acked.real {
                self.acked = sent;
            }
        }
        let is_due = running >= self.servers[id].heartbeat_at + HEARTBEAT;
        if id == LEADER && is_due && self.leader_has_quorum() {
            self.servers[id].heartbeat_at = running;
            for follower in FOLLOWERS {
                self.send(follower, Sent { real, running });
            }
        }
    }

    fn send(&mut self, to: usize, sent: Sent) {
        if !self.is_leader_cut_off && !self.is_replaced {
            self.servers[to].inbox.push_back((self.now + self.rng.between(1, 10), sent));
        }
    }
}
