//! The lease table and the pacer, against models and under threads.

mod lease_model;
mod lease_threads;
mod pacing;
