//! A small model of the worker's session in `zlayer-client/src/session/protocol`. It has a single
//! server in its list, no watch and no resources.
//!
//! At most two links exist: the *primary* carries the session, the *candidate* is to replace it.
//!
//! Two rules each have a [`crate::PlantedBug`] that breaks them. After a late ack, the next
//! heartbeat is timed from when the report was sent (`LateAnswerTrusted`). A refusal that the
//! worker's own abandoned hello may have caused is treated as a lost connection and not as final
//! (`RefusalBelieved`).

mod candidate;
mod dialling;
mod messages;
mod session;
mod session_end;
mod state;
#[cfg(test)]
mod tests;
mod timing;

pub(crate) use messages::{Action, Answer, Ending, Input, LinkId, Report};
pub(crate) use state::{Worker, WorkerBugs};
