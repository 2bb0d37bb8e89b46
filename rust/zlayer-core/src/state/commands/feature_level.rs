//! Rules of the feature level: which commands apply, when it rises, and which servers it admits.

use crate::command::{Command, Outcome, Refusal};
use crate::events::record::EventKind;
use crate::level_range::{FeatureLevel, LevelRange, MAX};
use crate::record::NodeId;
use crate::state::control_state::{Applied, State};
use crate::state::rules;

impl State {
    /// Return the active feature level.
    pub fn feature_level(&self) -> FeatureLevel {
        self.feature_level
    }

    /// Whether every node that stores service records can read the fields of this level. In mode
    /// `static`, each node has its own level.
    pub fn all_nodes_support(&self, level: FeatureLevel) -> bool {
        let mut inventories = self.nodes().filter_map(|node| node.inventory.as_ref());
        self.feature_level >= level
            && (self.lineages().is_empty()
                || inventories.all(|inventory| inventory.feature_level >= Some(level)))
    }

    /// Return whether an operator has put a hold on the feature level.
    pub fn is_feature_level_held(&self) -> bool {
        self.feature_level_held
    }

    /// Check that a command needs no feature level above the active one.
    ///
    /// # Errors
    /// [`Refusal::FeatureLevelTooLow`].
    pub fn check_level(&self, command: &Command) -> Result<(), Refusal> {
        let needed = command.min_level();
        let level = self.feature_level;
        if needed <= level {
            return Ok(());
        }
        let mut inner = command;
        while let Command::By { command, .. } | Command::ByLeader { command, .. } = inner {
            inner = command;
        }
        let command = inner.type_name().to_owned();
        Err(Refusal::FeatureLevelTooLow { command, needed, level })
    }

    /// Check that a server supports the active level.
    pub(in crate::state) fn check_level_supported(
        &self,
        id: NodeId,
        levels: LevelRange,
    ) -> Result<(), Refusal> {
        if !levels.is_valid() {
            return Err(rules::invalid("levels", format!("1 or more, min to max, got {levels}")));
        }
        let level = self.feature_level;
        if levels.contains(level) {
            Ok(())
        } else {
            Err(Refusal::FeatureLevelNotSpoken { id, levels, level })
        }
    }

    /// Return the servers that do not support a level, by id, with the levels that they do support.
    pub fn servers_below(
        &self,
        level: FeatureLevel,
    ) -> impl Iterator<Item = (NodeId, LevelRange)> + '_ {
        self.servers()
            .filter(move |server| !server.removed && !server.levels.contains(level))
            .map(|server| (server.id, server.levels))
    }

    /// Return the new feature level if applying this command would raise it. A server that does not
    /// support that level must stop instead of applying the command.
    pub fn level_raised_by(&self, command: &Command) -> Option<FeatureLevel> {
        let to = command.raises_to()?;
        let raises = to > self.feature_level && self.check_raise(to).is_ok();
        raises.then_some(to)
    }

    fn check_raise(&self, to: FeatureLevel) -> Result<(), Refusal> {
        if self.feature_level_held {
            return Err(Refusal::FeatureLevelHeld { level: self.feature_level });
        }
        match self.servers_below(to).next() {
            Some((id, levels)) => Err(Refusal::FeatureLevelNotSpoken { id, levels, level: to }),
            None => Ok(()),
        }
    }

    pub(in crate::state) fn raise_feature_level(&mut self, to: FeatureLevel) -> Applied {
        if to <= self.feature_level {
            return Ok(Outcome::Done);
        }
        self.check_raise(to)?;
        if to > MAX {
            return Err(rules::invalid("to", format!("this version supports {}", LevelRange::OWN)));
        }
        self.end_legacy_rules(to);
        self.feature_level = to;
        self.digest.fold(&("feature_level", to));
        self.assign_project_uids();
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn hold_feature_level(&mut self, held: bool) -> Outcome {
        if self.feature_level_held != held {
            self.feature_level_held = held;
            self.digest.fold(&("feature_level_held", held));
            let kind =
                if held { EventKind::FeatureLevelHeld } else { EventKind::FeatureLevelReleased };
            self.record_event(kind, None, None, &format!("level {}", self.feature_level));
        }
        Outcome::Done
    }
}
