//! Model of a job's program: how long its tasks run, and how they end.

use zlayer_core::record::NodeId;
use zlayer_core::service::Spec;

use super::shipped::exit::Reason;
use crate::Ms;
use crate::rng::{SimRng, Stream};

/// Run time of a straggler: longer than it takes to give its node up and to run the next task
/// elsewhere.
const STRAGGLER_MS: Ms = 40_000;

/// The environment variables that hold the fields of a [`Program`].
const NAMES: [&str; 5] = ["SHORTEST_MS", "LONGEST_MS", "FAILS", "STRAGGLES", "BREAKS"];

/// The behaviour of a job's tasks. It is encoded in the environment variables of the job's spec.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::services) struct Program {
    /// Shortest run time of an ordinary task.
    pub(super) shortest_ms: Ms,
    /// Longest run time of an ordinary task.
    pub(super) longest_ms: Ms,
    /// One attempt in this many fails; 0 for none.
    pub(super) fails: u64,
    /// One attempt in this many is a straggler; 0 for none.
    pub(super) straggles: u64,
    /// On one node in this many, every attempt fails immediately; 0 for none. A third of those
    /// nodes lack the program.
    pub(super) breaks: u64,
}

impl Program {
    /// Decode the program from a spec.
    pub(in crate::services) fn from_spec(spec: &Spec) -> Self {
        let read = |name| spec.env.get(name).and_then(|value| value.parse().ok()).unwrap_or(0);
        let [shortest_ms, longest_ms, fails, straggles, breaks] = NAMES.map(read);
        Self { shortest_ms, longest_ms, fails, straggles, breaks }
    }

    /// Encode the program into a spec.
    pub(super) fn write(self, spec: &mut Spec) {
        let Self { shortest_ms, longest_ms, fails, straggles, breaks } = self;
        let values = NAMES.into_iter().zip([shortest_ms, longest_ms, fails, straggles, breaks]);
        spec.env.extend(values.map(|(name, value)| (name.to_owned(), value.to_string())));
    }

    /// Whether no task can succeed on this node.
    pub(in crate::services) fn is_broken_on(self, node: NodeId) -> bool {
        node.checked_rem(self.breaks) == Some(0)
    }

    /// Draw the run time and the end of the task with this sequence number in the lane with this
    /// fence.
    pub(super) fn run(self, node: NodeId, fence: u64, seq: u64) -> (Ms, Reason) {
        if self.is_broken_on(node) {
            let missing = Reason::Spawn { detail: "no such program".to_owned() };
            return (
                1,
                if (node / self.breaks).is_multiple_of(3) {
                    missing
                } else {
                    Reason::Code { code: 2 }
                },
            );
        }
        let mut rng = SimRng::new(fence.rotate_left(20) ^ seq, Stream::Workers);
        let ms = if rng.once_in(self.straggles) {
            STRAGGLER_MS
        } else {
            rng.between(self.shortest_ms.max(1), self.longest_ms)
        };
        (ms, Reason::Code { code: rng.once_in(self.fails).into() })
    }
}
