//! A record of what each slot has actually written.

use std::collections::BTreeMap;

/// A result whose error is the name of a violated invariant and a description.
pub(super) type Checked<T = ()> = Result<T, (&'static str, String)>;

/// Identifies the contents of a volume. Each write produces a new value.
pub(super) type Content = u64;

/// The content of a new volume.
pub(super) const EMPTY: Content = 0;

#[derive(Debug, Default)]
pub(super) struct Truth {
    /// The content that each slot last wrote. A replica must start on this content, or on one in
    /// `offered`.
    last: BTreeMap<u32, Content>,
    /// The contents that an operator's commands have chosen for each slot since its last write.
    offered: BTreeMap<u32, Vec<Content>>,
    contents: Content,
}

impl Truth {
    pub(super) fn last(&self, slot: u32) -> Option<Content> {
        self.last.get(&slot).copied()
    }

    /// Return a content that has not been used before.
    pub(super) fn fresh(&mut self) -> Content {
        self.contents += 1;
        self.contents
    }

    pub(super) fn write(&mut self, slot: u32) -> Content {
        let content = self.fresh();
        self.last.insert(slot, content);
        self.offered.remove(&slot);
        content
    }

    /// Record that a command has named the volume and chosen this content for it.
    pub(super) fn allow_start_on(&mut self, slot: u32, content: Content) {
        self.offered.entry(slot).or_default().push(content);
    }

    pub(super) fn check_start(&self, slot: u32, content: Content) -> Checked {
        let is_offered =
            self.offered.get(&slot).is_some_and(|contents| contents.contains(&content));
        match self.last(slot) {
            Some(last) if last != content && !is_offered => {
                Err(("own_data", format!("slot {slot} starts on content {content}, not on {last}")))
            }
            _ => Ok(()),
        }
    }
}
