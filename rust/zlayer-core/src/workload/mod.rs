//! Types that services and jobs share.

pub mod needs;
pub(crate) mod stop_cause;
