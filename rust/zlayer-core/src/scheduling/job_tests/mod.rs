//! Tests of jobs and services through the planner and the control state, with model workers.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod accounts;
mod arrays;
mod broken_nodes;
mod costs;
mod drains;
mod found_data;
mod gangs;
mod gpu_week;
mod gpus;
mod histories;
mod interruptions;
mod needs;
mod owners;
mod policy;
mod projects;
mod queue;
mod reasons;
mod releases;
mod requirements;
mod results;
mod resuming;
mod retention;
mod rig;
mod rollbacks;
mod route_moves;
mod runs;
mod scripts;
mod services;
mod serving;
mod shared_volumes;
mod sharing;
mod stalls;
mod stop_causes;
mod volumes;
mod worker;
