//! Invariant: a node has one current session, which is the last to be opened or resumed. No older
//! session opens while the current one is open, and only the current session renews the lease.

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::fact::Fact;

#[derive(Default)]
pub(super) struct OneSession {
    nodes: PerNode<Session>,
}

#[derive(Default)]
struct Session {
    number: u64,
    open: bool,
}

impl Invariant for OneSession {
    fn name(&self) -> &'static str {
        "one_session"
    }

    fn observe(&mut self, _: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted => {
                self.nodes.iter_mut().for_each(|(_, current)| *current = Session::default());
            }
            Fact::Resumed { node, session } => self.nodes.entry(node).number = session,
            Fact::Closed { node, session } => {
                let current = self.nodes.entry(node);
                current.open &= current.number != session;
            }
            Fact::Opened { node, session, .. } => {
                let current = self.nodes.entry(node);
                if session < current.number && current.open {
                    let message =
                        format!("session {session} opens, and {} is newer", current.number);
                    return violation(node, message);
                }
                *current = Session { number: session, open: true };
            }
            Fact::Beat { node, session, .. } => {
                let current = self.nodes.entry(node);
                if session != current.number || !current.open {
                    let message =
                        format!("session {session} renews the lease of {}", current.number);
                    return violation(node, message);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
