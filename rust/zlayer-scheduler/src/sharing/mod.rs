//! Quotas and fair share: how much each project and owner may hold, and which gets capacity next.
//!
//! * [`Quotas`] is the leader's count of what each project and owner holds, including starts that
//!   are not committed yet.
//! * `Turns` is the fair-share rule. The queue in [`crate::scheduling`] consults it for each lane.

mod allowances;
mod fair_share;
mod quotas;
mod whole_nodes;

pub(crate) use allowances::Allowances;
pub(crate) use fair_share::{Age, Turns};
pub use quotas::Quotas;
