//! Compares appends to the write-ahead log with raw writes to the same disk. Each round measures
//! every variant once, starting with a different one, so that other load on the machine affects all
//! variants alike.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use serde::Serialize;
use zlayer_wal::{LogDir, LogOwner, RealFs, Wal, WalLimits};

use crate::rate::{Rate, Samples};

/// Length of a record, bytes.
pub(crate) const RECORD: usize = 200;

const DEPTHS: [usize; 4] = [1, 8, 64, 512];

/// Number of rounds. Odd, so that one of them is the median.
const ROUNDS: usize = 15;

/// Size of the preallocated file in bytes. It is filled with zeros, and each round overwrites it
/// from the start.
const PREPARED: u64 = 64 << 20;

#[derive(Debug, Serialize)]
pub(crate) struct Appends {
    append_rounds: usize,
    /// One write and one fdatasync each; the file grows with each write.
    raw_growing: Rate,
    /// As `raw_growing`, but in a file that was filled with zeros beforehand.
    pub(crate) raw_prepared: Rate,
    /// The log at each of `DEPTHS`. Each record's completion callback appends the next record.
    wal: Vec<Rate>,
    /// The log with a caller that waits for each record, which costs two more thread switches.
    wal_awaited: Rate,
    wal_of_raw_growing: Ratio,
    wal_of_raw_prepared: Ratio,
    wal_awaited_of_raw_growing: Ratio,
    wal_awaited_of_raw_prepared: Ratio,
    /// Rate of the log relative to the prepared file, for each of the depths of `wal`: what batching gains.
    wal_depths_of_raw_prepared: Vec<Ratio>,
}

/// The ratio of two rates within a round: its median, minimum and maximum over all rounds.
#[derive(Debug, Serialize)]
struct Ratio {
    median: f64,
    min: f64,
    max: f64,
}

impl Ratio {
    fn of(ours: &Series, raw: &Series) -> Self {
        let pairs = ours.per_second.iter().zip(&raw.per_second);
        let mut all: Vec<f64> = pairs.map(|(a, b)| (a / b * 100.0).round() / 100.0).collect();
        all.sort_unstable_by(f64::total_cmp);
        Self { median: all[all.len() / 2], min: all[0], max: all[all.len() - 1] }
    }
}

/// One variant of writing, and its measurements from all rounds.
struct Series {
    in_flight: usize,
    variant: Variant,
    per_second: Vec<f64>,
    samples: Samples,
}

enum Variant {
    Raw { file: File, offset: u64, is_prepared: bool },
    Wal(Arc<Wal>),
    Awaited(Arc<Wal>),
}

impl Series {
    fn new(in_flight: usize, variant: Variant) -> Self {
        Self { in_flight, variant, per_second: Vec::new(), samples: Samples::default() }
    }

    fn take(&mut self, time: Duration) {
        let samples = match &mut self.variant {
            Variant::Raw { file, offset, is_prepared } => {
                if *is_prepared {
                    *offset = 0;
                }
                Samples::of(|| time_raw_writes(file, offset, time))
            }
            Variant::Wal(wal) => Samples::of(|| time_pipelined_appends(wal, self.in_flight, time)),
            Variant::Awaited(wal) => Samples::of(|| time_blocking_appends(wal, time)),
        };
        if let Variant::Wal(wal) | Variant::Awaited(wal) = &self.variant {
            // Purge the log and wait for that, so that its I/O does not affect the next
            // measurement.
            let last = append_and_wait(wal);
            wal.purge(last - 1);
            append_and_wait(wal);
        }
        self.per_second.push(samples.per_second());
        self.samples.add(samples);
    }

    fn rate(self) -> Rate {
        self.samples.rate(self.in_flight)
    }
}

fn raw_file(dir: &Path, is_prepared: bool) -> Variant {
    let path = dir.join(if is_prepared { "raw-prepared" } else { "raw-growing" });
    let file = OpenOptions::new().write(true).create_new(true).open(path).unwrap();
    if is_prepared {
        let zeros = vec![0; 1 << 20];
        for at in (0..PREPARED).step_by(zeros.len()) {
            file.write_all_at(&zeros, at).unwrap();
        }
    }
    file.sync_all().unwrap();
    Variant::Raw { file, offset: 0, is_prepared }
}

fn time_raw_writes(file: &File, offset: &mut u64, time: Duration) -> Vec<u64> {
    let began = Instant::now();
    let mut us = Vec::new();
    while began.elapsed() < time {
        let started = Instant::now();
        file.write_all_at(&[7; RECORD], *offset).unwrap();
        file.sync_data().unwrap();
        us.push(started.elapsed().as_micros() as u64);
        *offset += RECORD as u64;
    }
    us
}

fn open(dir: &Path, name: &str) -> Arc<Wal> {
    let owner = LogOwner { cluster_id: "zl-bench".into(), node_id: 1 };
    let log = LogDir::open(Arc::new(RealFs::default()), dir.join(name), owner).unwrap();
    Arc::new(log.recover_whole(WalLimits::default(), &mut |_, _| Ok(())).unwrap())
}

/// Keeps one record in flight until `stop` is set: each record's completion callback appends the
/// next.
fn append(wal: &Arc<Wal>, stop: &Arc<AtomicBool>, us: &Arc<Mutex<Vec<u64>>>) {
    let (again, stopping, times) = (Arc::clone(wal), Arc::clone(stop), Arc::clone(us));
    let began = Instant::now();
    let done = move |result: Result<u64, _>| {
        result.unwrap();
        times.lock().unwrap().push(began.elapsed().as_micros() as u64);
        if !stopping.load(Ordering::Relaxed) {
            append(&again, &stopping, &times);
        }
    };
    wal.append(vec![7; RECORD], done).unwrap();
}

fn time_pipelined_appends(wal: &Arc<Wal>, in_flight: usize, time: Duration) -> Vec<u64> {
    let (stop, us) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Vec<u64>>>::default());
    for _ in 0..in_flight {
        append(wal, &stop, &us);
    }
    std::thread::sleep(time);
    stop.store(true, Ordering::Relaxed);
    // Wait for the records that are still in flight.
    append_and_wait(wal);
    std::mem::take(&mut *us.lock().unwrap())
}

fn time_blocking_appends(wal: &Wal, time: Duration) -> Vec<u64> {
    let began = Instant::now();
    let mut us = Vec::new();
    while began.elapsed() < time {
        let started = Instant::now();
        append_and_wait(wal);
        us.push(started.elapsed().as_micros() as u64);
    }
    us
}

/// Appends a record, waits until it is durable, and returns its index.
fn append_and_wait(wal: &Wal) -> u64 {
    let (sender, written) = mpsc::sync_channel(1);
    wal.append(vec![7; RECORD], move |result| sender.send(result.unwrap()).unwrap()).unwrap();
    written.recv().unwrap()
}

/// Measures each variant for a total of `time`.
pub(crate) fn measure(dir: &Path, time: Duration) -> Appends {
    let mut all = vec![
        Series::new(1, raw_file(dir, false)),
        Series::new(1, raw_file(dir, true)),
        Series::new(1, Variant::Awaited(open(dir, "wal-awaited"))),
    ];
    all.extend(
        DEPTHS.map(|depth| Series::new(depth, Variant::Wal(open(dir, &format!("wal-{depth}"))))),
    );
    let count = all.len();
    for round in 0..ROUNDS {
        for turn in 0..count {
            all[(round + turn) % count].take(time / ROUNDS as u32);
        }
    }
    let [growing, prepared, awaited, wal @ ..] = &all[..] else { unreachable!() };
    let (of_growing, of_prepared) = (Ratio::of(&wal[0], growing), Ratio::of(&wal[0], prepared));
    let awaited_of = [Ratio::of(awaited, growing), Ratio::of(awaited, prepared)];
    let depths = wal.iter().map(|turns| Ratio::of(turns, prepared)).collect();
    let mut rates = all.into_iter().map(Series::rate);
    let mut next = || rates.next().unwrap();
    let [raw_growing, raw_prepared, wal_awaited] = [next(), next(), next()];
    let [wal_awaited_of_raw_growing, wal_awaited_of_raw_prepared] = awaited_of;
    Appends {
        append_rounds: ROUNDS,
        raw_growing,
        raw_prepared,
        wal: rates.collect(),
        wal_awaited,
        wal_of_raw_growing: of_growing,
        wal_of_raw_prepared: of_prepared,
        wal_awaited_of_raw_growing,
        wal_awaited_of_raw_prepared,
        wal_depths_of_raw_prepared: depths,
    }
}
