//! Invariants of the protocol under random networks, servers and owners.

use std::collections::BTreeMap;

use super::*;

#[derive(Debug, Clone, Copy, PartialEq)]
enum LinkState {
    Dialling,
    Open { last_seq: u64, watched: bool },
}

/// A bench with its links, as a driver holds them.
struct World {
    bench: Bench,
    random: Jitter,
    links: BTreeMap<LinkId, LinkState>,
    announced: bool,
    last_beat: Option<MonoMs>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Jitter::new(seed);
        let servers = 1 + random.upto(2) as usize;
        let bench = Bench::new(servers, seed);
        let mut world =
            Self { bench, random, links: BTreeMap::new(), announced: false, last_beat: None };
        world.execute();
        world
    }

    fn execute(&mut self) {
        for effect in self.bench.take() {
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
        if self.bench.protocol.is_over() {
            assert!(self.links.is_empty());
        } else {
            assert!(self.bench.protocol.next_wakeup().is_some() || !self.links.is_empty());
        }
    }

    fn send(&mut self, link: LinkId, report: &ReportStatusRequest) {
        let Some(LinkState::Open { last_seq, .. }) = self.links.get_mut(&link) else {
            panic!("a report on a link that is not open");
        };
        assert_eq!(report.seq, *last_seq + 1, "without a gap");
        assert_eq!(report.hello.is_some(), report.seq == 1);
        *last_seq = report.seq;
        if report.hello.is_none() && !report.leaving {
            let pause = self.last_beat.map(|at| self.bench.now.since(at));
            assert!(pause.is_none_or(|pause| pause >= BEAT_MIN_MS), "{pause:?}");
            self.last_beat = Some(self.bench.now);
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
                self.use_line(nth);
            }
            10 => self.bench.give(Input::NewIdentity),
            11 => {
                let cpu_millicores = self.random.upto(3) as u32;
                self.bench
                    .give(Input::Resources(Resources { cpu_millicores, ..Resources::default() }));
            }
            12 => {
                // Also much later than asked: a process may be frozen.
                let ms = self.random.upto(30_000);
                self.bench.now = self.bench.now.plus(ms);
                self.bench.give(Input::Tick);
            }
            13 if self.random.upto(30) == 0 => self.bench.give(Input::Leave),
            _ => {
                let ms = self.random.upto(3_000);
                let until = self.bench.now.plus(ms);
                // Effects are carried out between the ticks, as a driver does.
                while let Some(at) = self.bench.protocol.next_wakeup().filter(|at| *at <= until) {
                    self.bench.now = at;
                    self.bench.give(Input::Tick);
                    self.execute();
                }
                self.bench.now = until;
                self.bench.give(Input::Tick);
            }
        }
        self.execute();
    }

    fn use_line(&mut self, nth: usize) {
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
                self.bench.give(Input::Ended(link, failure(kind)));
            }
            (LinkState::Dialling, _) => {
                self.links.insert(link, LinkState::Open { last_seq: 0, watched: false });
                self.bench.give(Input::Opened(link));
            }
            (LinkState::Open { watched: true, last_seq }, 1) => {
                self.links.insert(link, LinkState::Open { watched: false, last_seq });
                self.bench.give(Input::WatchEnded(link, failure(kind)));
            }
            (LinkState::Open { watched: true, .. }, 2) => self.bench.give(Input::Assigned(link, 1)),
            (LinkState::Open { last_seq, .. }, _) => {
                let seq = last_seq.saturating_sub(u64::from(self.random.upto(9) == 0));
                let next = self.random.upto(TTL_MS);
                self.bench.ack(link, seq, next);
            }
        }
    }
}

#[test]
fn whatever_happens_the_rules_hold() {
    for seed in 0..3_000 {
        let mut world = World::new(seed);
        for _ in 0..200 {
            if world.bench.protocol.is_over() {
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
        let until = world.bench.now.plus(bound);
        while world.bench.now < until && !world.bench.protocol.is_over() {
            let links: Vec<_> = world.links.keys().copied().collect();
            for link in links {
                // Serving one link may have closed the other.
                let state = world.links.get(&link).copied();
                match state {
                    Some(LinkState::Dialling) => {
                        world.links.insert(link, LinkState::Open { last_seq: 0, watched: false });
                        world.bench.give(Input::Opened(link));
                    }
                    Some(LinkState::Open { last_seq, .. }) => {
                        world.bench.ack(link, last_seq, 1_000);
                    }
                    None => {}
                }
                world.execute();
            }
            world.bench.now = world.bench.now.plus(10);
            world.bench.give(Input::Tick);
            world.execute();
        }
        let over = world.bench.protocol.is_over();
        assert!(over || world.bench.state() == SessionState::Connected, "seed {seed}");
        assert!(over || world.links.len() == 1, "seed {seed}: {:?}", world.links);
    }
}
