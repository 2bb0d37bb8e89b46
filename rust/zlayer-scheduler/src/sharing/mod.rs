//! Quotas and fair share: how much each project and owner may hold, and which gets capacity next.
//!
//! * [`Quotas`] is the leader's count of what each project and owner holds, including starts that
//!   are not committed yet.
//! * `Turns` is the fair-share rule. The queue in [`crate::scheduling`] consults it for each lane.

mod allowances;
mod quotas;
mod turns;
mod whole_nodes;

pub(crate) use allowances::Allowances;
pub use quotas::Quotas;
pub(crate) use turns::{Age, Turns};
