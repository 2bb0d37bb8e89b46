//! How projects and owners share a cluster: what they have used, what they may hold, and whose turn it is.
//!
//! * [`Ledger`] is part of the control state. It follows from the entries that start and forget replicas, so it needs no entries
//!   of its own, and a new leader goes on where the last one stopped.
//! * [`Quotas`] is the leader's count of what each project and owner holds, including starts that are on their way into the log.
//! * `Turns` is the rule of fair share. The queue of [`crate::scheduling`] asks it for each lane.

mod account;
mod allowances;
mod ledger;
mod quotas;
mod turns;

pub(crate) use account::Holder;
pub use account::{Account, ResourceTime};
pub(crate) use allowances::Allowances;
pub(crate) use ledger::AccountRecord;
pub use ledger::{LEDGER_LEVEL, Ledger, period_start};
pub use quotas::Quotas;
pub(crate) use turns::{Age, Turns};
