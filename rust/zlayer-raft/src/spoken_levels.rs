//! Feature level checks for data that is read from the disk or a peer, and for proposals.

use zlayer_core::command::{Command, Refusal};
use zlayer_core::feature_level::{FeatureLevel, LevelRange, MIN};
use zlayer_core::state::State;

use crate::codec::CodecError;
use crate::state_view::StateView;

/// Checks that a server that supports `levels` can read a command of this name and level.
pub(crate) fn check_command(
    levels: LevelRange,
    name: &str,
    level: FeatureLevel,
) -> Result<(), CodecError> {
    if level <= levels.max {
        return Ok(());
    }
    Err(format!(
        "{name} needs feature level {level}, but this server supports {levels}: start a version \
         that supports that level"
    ))
}

/// Checks that a server that supports `levels` can apply a command to a state, before it does.
pub(crate) fn check_command_is_supported(
    levels: LevelRange,
    state: &State,
    command: &Command,
) -> Result<(), CodecError> {
    check_command(levels, command.type_name(), command.min_level())?;
    match state.level_raised_by(command) {
        Some(level) if level > levels.max => Err(format!(
            "the cluster has moved to feature level {level}, but this server supports {levels}: \
             start a version that supports that level"
        )),
        _ => Ok(()),
    }
}

/// Checks that a server that supports `levels` can continue from a state.
pub(crate) fn check_state(levels: LevelRange, state: &State) -> Result<(), CodecError> {
    let level = state.feature_level();
    if levels.contains(level) {
        return Ok(());
    }
    Err(format!(
        "it is at feature level {level}, but this server supports {levels}: start a version that \
         supports that level"
    ))
}

/// Returns why a command must not enter the log: it is above the active level, or this server does not support its
/// level.
pub(crate) fn refuse(
    levels: LevelRange,
    node_id: u64,
    view: &StateView,
    command: &Command,
) -> Option<Refusal> {
    if let Err(refusal) = view.with_state(|state| state.check_level_of_keys(command)) {
        return Some(refusal);
    }
    let level = command.raises_to().unwrap_or_else(|| command.min_level());
    if level <= MIN {
        return None;
    }
    if level > levels.max {
        return Some(Refusal::FeatureLevelNotSpoken { id: node_id, levels, level });
    }
    // Levels only rise, so the active level is at least the one that this server has applied.
    view.with_state(|state| state.check_level(command)).err()
}
