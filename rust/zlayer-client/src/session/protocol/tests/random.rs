//! Invariants of the protocol under random networks, servers and owners.

use std::collections::BTreeMap;

use super::*;

#[derive(Debug, Clone, Copy, PartialEq)]
enum LinkState {
    Dialling,
    Open { last_seq: u64, watched: bool },
}

/// A harness, with the links that a driver would hold.
struct World {
    harness: Harness,
    random: Jitter,
    links: BTreeMap<LinkId, LinkState>,
    announced: bool,
    last_beat: Option<MonoMs>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Jitter::new(seed);
        let servers = 1 + random.upto(2) as usize;
        let harness = Harness::new(servers, seed);
        let mut world =
            Self { harness, random, links: BTreeMap::new(), announced: false, last_beat: None };
        world.execute();
        world
    }

    fn execute(&mut self) {
        for effect in self.harness.take() {
            match effect {
                Effect::Dial(link, _) => {
                    assert_eq!(self.links.insert(link, LinkState::Dialling), None, "a new number");
                }
                Effect::Send(link, report) => self.send(link, &report),
                Effect::Watch(link, _) => match self.links.get_mut(&link) {
                    Some(LinkState::Open { watched, .. }) => *watched = true,
                    other => panic!("watch on {other:?}"),
                },
                Effect::Close(link) => {
                    assert!(self.links.remove(&link).is_some(), "closed twice");
                }
                Effect::Emit(event) => self.event(&event),
            }
        }
        assert!(self.links.len() <= 2, "{:?}", self.links);
        if self.harness.protocol.is_over() {
            assert!(self.links.is_empty());
        } else {
            assert!(self.harness.protocol.next_wakeup().is_some() || !self.links.is_empty());
        }
    }

    fn send(&mut self, link: LinkId, report: &ReportStatusRequest) {
        let Some(LinkState::Open { last_seq, .. }) = self.links.get_mut(&link) else {
            panic!("a report on a link that is not open");
        };
        assert_eq!(report.seq, *last_seq + 1, "without a gap");
        assert_eq!(report.hello.is_some(), report.seq == 1);
        *last_seq = report.seq;
        if report.hello.is_none() && report.leaving {
            assert_eq!(self.links.len(), 1, "another link's hello would undo the leave");
        }
        if report.hello.is_none() && !report.leaving {
            let pause = self.last_beat.map(|at| self.harness.now.since(at));
            assert!(pause.is_none_or(|pause| pause >= BEAT_MIN_MS), "{pause:?}");
            self.last_beat = Some(self.harness.now);
        }
    }

    fn event(&mut self, event: &SessionEvent) {
        match event {
            SessionEvent::Connected { .. } => {
                assert!(!std::mem::replace(&mut self.announced, true));
            }
            SessionEvent::Disconnected { .. } => {
                assert!(std::mem::replace(&mut self.announced, false));
            }
            SessionEvent::Refused { .. } => self.announced = false,
            SessionEvent::Servers { .. }
            | SessionEvent::Assignments { .. }
            | SessionEvent::Renewal { .. }
            | SessionEvent::Logs { .. }
            | SessionEvent::Stream { .. } => {}
        }
    }

    fn step(&mut self) {
        let links = self.links.len() as u64;
        match self.random.upto(19) {
            0..=9 if links > 0 => {
                let nth = self.random.upto(links - 1) as usize;
                self.step_link(nth);
            }
            10 => self.harness.feed(Input::NewIdentity),
            11 => {
                let cpu_millicores = self.random.upto(3) as u32;
                self.harness
                    .feed(Input::Resources(Resources { cpu_millicores, ..Resources::default() }));
            }
            12 => {
                // Also much later than asked: a process may be frozen.
                let ms = self.random.upto(30_000);
                self.harness.now = self.harness.now.plus(ms);
                self.harness.feed(Input::Tick);
            }
            13 if self.random.upto(30) == 0 => self.harness.feed(Input::Leave),
            13 if self.random.upto(30) == 0 => self.harness.feed(Input::ServerSilent),
            _ => {
                let ms = self.random.upto(3_000);
                let until = self.harness.now.plus(ms);
                // Effects are carried out between the ticks, as a driver does.
                while let Some(at) = self.harness.protocol.next_wakeup().filter(|at| *at <= until) {
                    self.harness.now = at;
                    self.harness.feed(Input::Tick);
                    self.execute();
                }
                self.harness.now = until;
                self.harness.feed(Input::Tick);
            }
        }
        self.execute();
    }

    fn step_link(&mut self, nth: usize) {
        let (&link, &stage) = self.links.iter().nth(nth).unwrap();
        let kind = match self.random.upto(19) {
            0 => FailureKind::Removed,
            1 => FailureKind::Refused,
            2..=4 => FailureKind::Aged,
            _ => FailureKind::Lost,
        };
        match (stage, self.random.upto(9)) {
            (_, 0) => {
                self.links.remove(&link);
                self.harness.feed(Input::Ended(link, failure(kind)));
            }
            (LinkState::Dialling, _) => {
                self.links.insert(link, LinkState::Open { last_seq: 0, watched: false });
                self.harness.feed(Input::Opened(link));
            }
            (LinkState::Open { watched: true, last_seq }, 1) => {
                self.links.insert(link, LinkState::Open { watched: false, last_seq });
                self.harness.feed(Input::WatchEnded(link, failure(kind)));
            }
            (LinkState::Open { watched: true, .. }, 2) => {
                self.harness.feed(Input::Assigned(link, 1));
            }
            (LinkState::Open { last_seq, .. }, _) => {
                let seq = last_seq.saturating_sub(u64::from(self.random.upto(9) == 0));
                let next = self.random.upto(TTL_MS);
                self.harness.ack(link, seq, next);
            }
        }
    }
}

#[test]
fn invariants_hold_for_random_inputs() {
    for seed in 0..3_000 {
        let mut world = World::new(seed);
        for _ in 0..200 {
            if world.harness.protocol.is_over() {
                break;
            }
            world.step();
        }
    }
}

/// Let every server work from now on: the session must be open again, and soon.
#[test]
fn a_session_always_comes_back() {
    for seed in 0..300 {
        let mut world = World::new(seed);
        for _ in 0..100 {
            world.step();
        }
        let timing = Timing::default();
        let bound = timing.slow_retry_ms + timing.backoff_max_ms + timing.dial_timeout_ms + TTL_MS;
        let until = world.harness.now.plus(bound);
        while world.harness.now < until && !world.harness.protocol.is_over() {
            let links: Vec<_> = world.links.keys().copied().collect();
            for link in links {
                // Serving one link may have closed the other.
                let state = world.links.get(&link).copied();
                match state {
                    Some(LinkState::Dialling) => {
                        world.links.insert(link, LinkState::Open { last_seq: 0, watched: false });
                        world.harness.feed(Input::Opened(link));
                    }
                    Some(LinkState::Open { last_seq, .. }) => {
                        world.harness.ack(link, last_seq, 1_000);
                    }
                    None => {}
                }
                world.execute();
            }
            world.harness.now = world.harness.now.plus(10);
            world.harness.feed(Input::Tick);
            world.execute();
        }
        let over = world.harness.protocol.is_over();
        assert!(over || world.harness.state() == SessionState::Connected, "seed {seed}");
        assert!(over || world.links.len() == 1, "seed {seed}: {:?}", world.links);
    }
}
