//! The log under power cuts, as openraft writes it: several entries in flight, votes, truncations, snapshots, purges.

use std::collections::VecDeque;
use std::io;

use zlayer_core::command::Command;
use zlayer_raft::LogOptions;
use zlayer_raft::bare_log::{BareEntry, BareLog, Flushed};

use super::{Settings, command, parse_and_verify, print_line};

const KEY: &str = "entry";

/// State of the writer.
struct Writer<'a> {
    settings: &'a Settings,
    log: BareLog,
    /// State of the random numbers that choose the next step.
    rng_state: u64,
    term: u64,
    purged: u64,
    last: u64,
    /// Entries up to this index must not be truncated, because a snapshot covers them.
    committed: u64,
    /// The last acknowledged index. Its entry may have been truncated since.
    durable: u64,
    /// Number of the next entry, and of the next step.
    number: u64,
    step: u64,
    /// Step and last index of each append that is not acknowledged yet.
    waiting: VecDeque<(u64, u64, Flushed)>,
}

pub(crate) async fn run(settings: &Settings) -> io::Result<()> {
    let options = LogOptions {
        dir: settings.dir.clone(),
        cluster_id: "zl-power".into(),
        node_id: 1,
        snapshot_bytes: u64::MAX,
    };
    let mut log = BareLog::open(options, &settings.environment()).map_err(io::Error::other)?;
    let (term, purged) = (log.vote().await?, log.purged().await?);
    print_line(&format!("found {term} {purged}"));
    let mut last = purged;
    for BareEntry { index, term, command } in log.entries().await? {
        let Command::Put { value, .. } = command else { panic!("{command:?} was never written") };
        let (number, life) = parse_and_verify(KEY, &value);
        print_line(&format!("found {index} {term} {number} {life}"));
        last = index;
    }
    if !settings.finish_recovery() {
        log.stop();
        return Ok(());
    }
    let mut writer = Writer {
        settings,
        log,
        rng_state: settings.life + 1,
        term,
        purged,
        last,
        // The newest snapshot is not read, so assume that it covers all recovered entries.
        committed: last,
        durable: last,
        number: settings.from,
        step: 0,
        waiting: VecDeque::new(),
    };
    loop {
        writer.run_random_step().await?;
    }
}

impl Writer<'_> {
    fn random_below(&mut self, below: u64) -> u64 {
        // Knuth's multiplier; the upper bits are the most random ones.
        self.rng_state = self.rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.rng_state >> 33) % below
    }

    fn begin(&mut self, what: &str) -> u64 {
        self.step += 1;
        print_line(&format!("+ {} {what}", self.step));
        self.step
    }

    async fn run_random_step(&mut self) -> io::Result<()> {
        match self.random_below(200) {
            0..4 => self.vote().await,
            4..8 => self.truncate().await,
            8 => self.snapshot().await,
            _ => self.append().await,
        }
    }

    async fn vote(&mut self) -> io::Result<()> {
        self.term += 1;
        let step = self.begin(&format!("vote {}", self.term));
        self.log.save_vote(self.term).await?;
        print_line(&format!("= {step}"));
        Ok(())
    }

    async fn truncate(&mut self) -> io::Result<()> {
        let room = self.last - self.committed;
        if room == 0 || self.committed == 0 {
            return Ok(());
        }
        self.last -= self.random_below(room.min(20)) + 1;
        let step = self.begin(&format!("truncate {}", self.last));
        self.log.truncate_after(self.last).await?;
        print_line(&format!("= {step}"));
        Ok(())
    }

    async fn snapshot(&mut self) -> io::Result<()> {
        let upto = self.durable.min(self.last);
        if upto <= self.committed {
            return Ok(());
        }
        self.committed = upto;
        let purge_to = self.log.save_snapshot(upto).await?;
        if purge_to > self.purged {
            self.purged = purge_to;
            // The purge is logged after the appends in flight, and is durable once the next append
            // is acknowledged.
            self.begin(&format!("purge {purge_to}"));
            self.log.purge(purge_to).await?;
        }
        Ok(())
    }

    async fn append(&mut self) -> io::Result<()> {
        let (count, term) = (self.random_below(3) + 1, self.term);
        let (first, number) = (self.last + 1, self.number);
        let step = self.begin(&format!("append {first} {term} {number} {count}"));
        let entry = |at| {
            let command = command(KEY, number + at, self.settings.life);
            BareEntry { index: first + at, term, command }
        };
        let entries = (0..count).map(entry).collect();
        self.last += count;
        self.number += count;
        let flushed = self.log.append(entries).await?;
        self.waiting.push_back((step, self.last, flushed));
        if self.waiting.len() < self.settings.in_flight {
            return Ok(());
        }
        if let Some((step, last, flushed)) = self.waiting.pop_front() {
            flushed.await?;
            print_line(&format!("= {step}"));
            self.durable = last;
        }
        Ok(())
    }
}
