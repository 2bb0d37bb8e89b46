//! A client's writes that have a call of their own, and are never sent in a batch.
//!
//! They are not fields of `Transact`, because an older server would ignore an unknown field, and
//! write without the condition.

use zlayer_requests::ValueAnswer;
use zlayer_wire::v1;

use super::calls::{Calls, Failed, Repeat, unless_unimplemented};

/// A write that is sent alone.
pub(super) enum SingleWrite {
    /// A transaction that requires a held lock.
    TransactIfHeld(v1::TransactIfHeldRequest),
    /// The deletion of all keys with a prefix.
    DeletePrefix(v1::DeletePrefixRequest),
}

impl SingleWrite {
    /// Carry out the write, at most once.
    pub(super) async fn send(self, calls: &Calls) -> Result<ValueAnswer, Failed> {
        let answer = match self {
            Self::TransactIfHeld(request) => {
                let written = calls.call(Repeat::Never, |mut client| {
                    let request = request.clone();
                    async move { unless_unimplemented(client.transact_if_held(request).await) }
                });
                written.await?.map(|written| ValueAnswer::Revision(written.revision))
            }
            Self::DeletePrefix(request) => {
                let deleted = calls.call(Repeat::Never, |mut client| {
                    let request = request.clone();
                    async move { unless_unimplemented(client.delete_prefix(request).await) }
                });
                deleted.await?.map(|deleted| ValueAnswer::Deleted(deleted.count))
            }
        };
        Ok(answer.unwrap_or(ValueAnswer::Unsupported))
    }
}
