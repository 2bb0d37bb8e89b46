//! The ledger of the resources that each account has reserved, and for how long.
//!
//! All servers must get the same figures, so floats are only added, multiplied, divided and
//! rounded.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::account::{Account, ResourceTime};
use crate::resources::Amounts;
use crate::service::ServiceRecord;
use crate::time::UnixMs;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Time constant of the exponential decay of recent usage, which gives a half-life of an hour. An
/// account that had the cluster to itself has to give way to a newcomer for at most that hour.
const MEAN_LIFE_MS: f64 = HOUR_MS as f64 * std::f64::consts::LOG2_E;

/// Age up to which usage is kept by the hour; older usage is kept by the day.
const HOURLY_MS: u64 = 2 * DAY_MS;

/// Maximum number of usage periods kept per account. Each hour, and each day for older usage, needs
/// at most two periods, so the kept periods cover 100 days or more.
const PERIODS_MAX: usize = 300;

/// Number of accounts beyond which the longest-idle account is forgotten.
const ACCOUNTS_MAX: usize = 2_000;

/// The resources that each account has reserved, and for how long.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    accounts: BTreeMap<Account, Arc<AccountRecord>>,
}

/// The usage of one account up to `at_ms`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccountRecord {
    at_ms: UnixMs,
    /// Resources that the account's services and jobs have held since `at_ms`. Derived from the
    /// service records.
    #[serde(skip)]
    held: Amounts,
    /// The part of `held` that jobs hold.
    #[serde(skip)]
    held_by_jobs: Amounts,
    /// Exponentially decayed usage by the account's jobs. Services don't count: they never give up
    /// their resources, so if they counted, their owner's jobs would never get a turn.
    recent: ResourceTime,
    /// Past usage, oldest first. A period crosses the end of an hour or a day only if the account
    /// held the same amounts throughout, so such a period can be split in proportion.
    periods: Vec<Period>,
}

/// Start, end, and the usage between them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Period(u64, u64, ResourceTime);

impl Period {
    fn between(&self, from: u64, to: u64) -> Amounts {
        let Self(start, end, used) = self;
        let ms = to.min(*end).saturating_sub(from.max(*start));
        used.0.times(ms as f64 / end.saturating_sub(*start).max(1) as f64)
    }
}

/// Return the start of the hour of `at`, or of its day in UTC if it is more than two days before
/// `now`.
pub fn period_start(at: UnixMs, now: UnixMs) -> UnixMs {
    let length = if now.0.saturating_sub(at.0) > HOURLY_MS { DAY_MS } else { HOUR_MS };
    UnixMs(at.0 - at.0 % length)
}

impl AccountRecord {
    fn recent(&self, now: UnixMs) -> ResourceTime {
        let lives = now.0.saturating_sub(self.at_ms.0) as f64 / MEAN_LIFE_MS;
        // Approximate `exp` by repeated squaring, because its results differ between platforms.
        let kept = (0..10).fold(1.0 / (1.0 + lives / 1_024.0), |root, _| root * root);
        let mut recent = ResourceTime::holding(&self.held_by_jobs, (1.0 - kept) * MEAN_LIFE_MS);
        recent.0.add(&self.recent.0.times(kept));
        recent
    }

    fn open_period(&self, now: UnixMs) -> Option<Period> {
        let ms = now.0.saturating_sub(self.at_ms.0);
        (ms > 0 && !self.held.is_empty())
            .then(|| Period(self.at_ms.0, now.0, ResourceTime::holding(&self.held, ms as f64)))
    }

    fn advance(&mut self, now: UnixMs) {
        self.recent = self.recent(now);
        self.periods.extend(self.open_period(now));
        self.at_ms = now;
        self.periods.dedup_by(|Period(_, end, used), earlier| {
            let is_same = period_start(UnixMs(end.saturating_sub(1)), now).0 <= earlier.0;
            if is_same {
                earlier.1 = *end;
                earlier.2.0.add(&used.0);
            }
            is_same
        });
        self.periods.drain(..self.periods.len().saturating_sub(PERIODS_MAX));
    }

    fn change(
        &mut self,
        service: &ServiceRecord,
        amounts: &Amounts,
        operation: fn(&mut Amounts, &Amounts),
    ) {
        operation(&mut self.held, amounts);
        if service.job.is_some() {
            operation(&mut self.held_by_jobs, amounts);
        }
    }
}

/// Return what the replicas of a service hold. An account may appear several times.
pub fn holdings(service: &ServiceRecord) -> impl Iterator<Item = (Account, Amounts)> {
    let mut counts: BTreeMap<(u64, u64), u32> = BTreeMap::new();
    let mut sized_by_node = Vec::new();
    for (_, replica) in service.replicas() {
        let run = replica.lane.as_ref().map_or(0, |lane| lane.run);
        if replica.grant.share.is_none() {
            *counts.entry((replica.version, run)).or_default() += 1;
        } else if let Ok(spec) = service.spec(replica.version) {
            let account = Account::charged_for(service, replica.version, run);
            sized_by_node.push((account, Amounts::for_grant(&spec.place, &replica.grant)));
        }
    }
    let counted = counts.into_iter().filter_map(|((version, run), count)| {
        let held = Amounts::for_replicas(&service.spec(version).ok()?.place, count);
        (!held.is_empty()).then(|| (Account::charged_for(service, version, run), held))
    });
    counted.chain(sized_by_node)
}

impl Ledger {
    /// Build the ledger from these records and services. An account without a record starts `now`.
    pub(crate) fn restored<'a>(
        records: Vec<(Account, AccountRecord)>,
        services: impl Iterator<Item = &'a Arc<ServiceRecord>>,
        now: UnixMs,
    ) -> Self {
        let records = records.into_iter().map(|(account, record)| (account, Arc::new(record)));
        let mut ledger = Self { accounts: records.collect() };
        for service in services {
            for (account, held) in holdings(service) {
                ledger.record(account, now).change(service, &held, Amounts::add);
            }
        }
        ledger
    }

    /// Return the ledger of a restored cluster. The time between its backup and `now` is not
    /// charged.
    pub(crate) fn resumed<'a>(
        &self,
        services: impl Iterator<Item = &'a Arc<ServiceRecord>>,
        saved: UnixMs,
        now: UnixMs,
    ) -> Self {
        let records = self.records().map(|(account, record)| {
            let mut record = record.clone();
            record.advance(saved);
            (record.held, record.held_by_jobs) = Default::default();
            record.advance(now.max(saved));
            (account.clone(), record)
        });
        Self::restored(records.collect(), services, now)
    }

    /// Return the records, for a snapshot.
    pub(crate) fn records(&self) -> impl Iterator<Item = (&Account, &AccountRecord)> {
        self.accounts.iter().map(|(account, record)| (account, record.as_ref()))
    }

    fn record(&mut self, account: Account, at_ms: UnixMs) -> &mut AccountRecord {
        let new = || Arc::new(AccountRecord { at_ms, ..AccountRecord::default() });
        Arc::make_mut(self.accounts.entry(account).or_insert_with(new))
    }

    /// Update the ledger for a service that changes from `before` to `after`.
    pub(crate) fn replace(
        &mut self,
        before: Option<&ServiceRecord>,
        after: Option<&ServiceRecord>,
        now: UnixMs,
    ) {
        let mut change = |service: Option<&ServiceRecord>,
                          operation: fn(&mut Amounts, &Amounts)| {
            let Some(service) = service else { return };
            for (account, held) in holdings(service) {
                let record = self.record(account, now);
                if record.at_ms < now {
                    record.advance(now);
                }
                record.change(service, &held, operation);
            }
        };
        change(before, Amounts::subtract);
        change(after, Amounts::add);
        if self.accounts.len() > ACCOUNTS_MAX {
            let idle = self.records().filter(|(_, record)| record.held.is_empty());
            if let Some((oldest, _)) = idle.min_by_key(|(_, record)| record.at_ms) {
                self.accounts.remove(&oldest.clone());
            }
        }
    }

    /// Remove the usage after `to`, which was charged by a clock that was ahead.
    pub(crate) fn clamp_times(&mut self, to: UnixMs) {
        for record in self.accounts.values_mut().filter(|record| record.at_ms > to) {
            let record = Arc::make_mut(record);
            record.periods.retain(|period| period.0 < to.0);
            if let Some(last) = record.periods.last_mut() {
                *last = Period(last.0, last.1.min(to.0), ResourceTime(last.between(0, to.0)));
            }
            if record.at_ms.0 - to.0 > HOUR_MS {
                record.recent = ResourceTime::default();
            }
            record.at_ms = to;
        }
    }

    /// Return what each account holds.
    pub fn held(&self) -> impl Iterator<Item = (&Account, &Amounts)> {
        let held = self.records().map(|(account, record)| (account, &record.held));
        held.filter(|(_, held)| !held.is_empty())
    }

    /// Return the recent usage of each account's jobs.
    pub fn recent(&self, now: UnixMs) -> impl Iterator<Item = (&Account, ResourceTime)> {
        self.records().map(move |(account, record)| (account, record.recent(now)))
    }

    /// Return what each account has used up to `now`. That is exact if `since` is a
    /// [`period_start`].
    pub fn used(
        &self,
        since: UnixMs,
        now: UnixMs,
    ) -> impl Iterator<Item = (&Account, ResourceTime)> {
        self.records().filter_map(move |(account, record)| {
            let mut used = Amounts::default();
            for period in record.periods.iter().chain(&record.open_period(now)) {
                used.add(&period.between(since.0, now.0));
            }
            (!used.is_empty()).then_some((account, ResourceTime(used)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Return the ledger of one account that has held a core from time 0 on, with a change at each
    /// of these times.
    fn one_core(times: impl Iterator<Item = u64>) -> Ledger {
        let mut ledger = Ledger::default();
        let record = ledger.record(Account { project: "p".into(), owner: "o".into() }, UnixMs(0));
        record.held.cpu_millicores = 1_000;
        record.held_by_jobs.cpu_millicores = 1_000;
        times.for_each(|at| record.advance(UnixMs(at)));
        ledger
    }

    fn used_ms(ledger: &Ledger, since: u64, now: u64) -> u64 {
        ledger.used(UnixMs(since), UnixMs(now)).map(|(_, used)| used.0.cpu_millicores / 1_000).sum()
    }

    #[test]
    fn a_busy_account_stays_small_and_keeps_a_hundred_days() {
        let now = 200 * DAY_MS;
        let ledger = one_core((0..now).step_by(1_700_003));
        assert!(ledger.records().all(|(_, record)| record.periods.len() <= PERIODS_MAX));
        for ms in [HOUR_MS, 7 * DAY_MS, 100 * DAY_MS] {
            assert_eq!(used_ms(&ledger, now - ms, now), ms);
        }
    }

    #[test]
    fn recent_usage_halves_in_an_hour_regardless_of_the_update_rate() {
        for step in [1_000, 3_600_000] {
            let ledger = one_core((0..HOUR_MS).step_by(step));
            let recent_at =
                |ms| ledger.recent(UnixMs(ms)).map(|(_, used)| used.cpu_seconds()).sum::<f64>();
            assert!((recent_at(HOUR_MS) / recent_at(DAY_MS) - 0.5).abs() < 0.001);
        }
    }

    #[test]
    fn a_clock_that_was_years_ahead_leaves_no_usage_behind() {
        let mut ledger = one_core([HOUR_MS, 999 * DAY_MS, 1_000 * DAY_MS].into_iter());
        ledger.clamp_times(UnixMs(2 * HOUR_MS));
        assert_eq!(used_ms(&ledger, 0, 3 * HOUR_MS), 3 * HOUR_MS);
    }
}
