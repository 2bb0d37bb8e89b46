//! The resource time that projects and owners have used.
//!
//! The [`Ledger`] is part of the control state. It is derived from the entries that start and
//! forget replicas, so it needs no entries of its own, and a new leader continues where the
//! previous one stopped.

mod account;
mod ledger;

pub use account::{Account, Holder, MEMORY_UNIT, ResourceTime};
pub(crate) use ledger::AccountRecord;
pub use ledger::{Ledger, holdings, period_start};
