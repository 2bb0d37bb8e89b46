//! Decisions that servers make about each other: reachability, election time and the balance of
//! sessions.

pub mod peer_view;
pub mod reach;
pub mod running_time;
pub mod session_balance;
