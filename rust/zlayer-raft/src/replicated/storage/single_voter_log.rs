//! Replays a single voter's log, so that it can be converted to a replicated log.

use zlayer_core::feature_level::LevelRange;
use zlayer_core::state::State;

use crate::codec;
use crate::spoken_levels::check_command_is_supported;

/// The state of a single voter's log during the replay.
pub(super) struct SingleVoterLog {
    pub(super) state: State,
    pub(super) term: u64,
    /// Number of the newest record.
    pub(super) last: u64,
}

impl SingleVoterLog {
    pub(super) fn replay(
        &mut self,
        index: u64,
        bytes: &[u8],
        levels: LevelRange,
    ) -> Result<(), String> {
        if index <= self.last {
            return Ok(());
        }
        if index != self.last + 1 {
            return Err(format!("records {} to {} are missing", self.last + 1, index - 1));
        }
        self.last = index;
        match codec::decode_record(bytes)? {
            codec::SingleVoterRecord::Entry(entry) => {
                check_command_is_supported(levels, &self.state, &entry.command)?;
                self.state.apply(index, &entry);
            }
            codec::SingleVoterRecord::Elected { term } => self.term = self.term.max(term),
        }
        Ok(())
    }
}
