//! Responses to commands and admin requests, and their errors.

use std::marker::PhantomData;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use zlayer_core::command::{Outcome, Refusal};
use zlayer_net::artifacts::ArtifactError;
use zlayer_raft::{MembershipError, ProposeError};

use super::values::ValueAnswer;

/// The response to a command or an admin request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminResponse {
    /// The outcome of the command; [`Outcome::Done`] for an admin request without a document.
    Outcome(Outcome),
    /// The document that was requested, as JSON.
    Document(Value),
    /// Values as bytes. Only for the embedding program: it is never sent to another server.
    #[serde(skip)]
    Values(ValueAnswer),
}

impl AdminResponse {
    /// Serialise a type of `crate::answers`. That can't fail, because keys are strings and numbers
    /// are finite.
    pub fn document(answer: &impl Serialize) -> Self {
        Self::Document(serde_json::to_value(answer).unwrap_or_default())
    }
}

impl From<ValueAnswer> for AdminResponse {
    fn from(answer: ValueAnswer) -> Self {
        Self::Values(answer)
    }
}

impl From<Outcome> for AdminResponse {
    fn from(outcome: Outcome) -> Self {
        Self::Outcome(outcome)
    }
}

/// What the handler of a request with the response type `T` returns.
pub type Handled<T> = Result<Reply<T>, AdminError>;

/// A `T` as JSON, or a refusal. The type parameter ties a handler to the response type in its
/// request's declaration.
pub struct Reply<T>(AdminResponse, PhantomData<fn(T)>);

impl<T> Reply<T> {
    /// Reply with a document.
    pub fn new(document: &T) -> Self
    where
        T: Serialize,
    {
        Self(AdminResponse::document(document), PhantomData)
    }

    /// Reject the request. Nothing was changed.
    pub const fn refused(refusal: Refusal) -> Self {
        Self(AdminResponse::Outcome(Outcome::Refused { refusal }), PhantomData)
    }

    /// Restore the type that [`Reply::untyped`] removed, after the reply has passed through code
    /// that is not generic.
    pub const fn retyped(response: AdminResponse) -> Self {
        Self(response, PhantomData)
    }

    /// Return the response as it is sent.
    pub fn untyped(self) -> AdminResponse {
        self.0
    }
}

/// The response type of a request that returns no document. It is sent as [`Outcome::Done`].
pub enum Done {}

impl Reply<Done> {
    /// The response of a request that succeeded and returns nothing.
    pub const DONE: Self = Self(AdminResponse::Outcome(Outcome::Done), PhantomData);
}

#[cfg(feature = "schema")]
impl schemars::JsonSchema for Done {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Done".into()
    }

    fn inline_schema() -> bool {
        true
    }

    /// Python has this type already, as a variant of `Outcome`.
    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({"$ref": "#/$defs/Done"})
    }
}

/// Return the refusal of a command that was expected to write. Any other outcome is an error, and
/// never a success.
///
/// # Errors
/// The outcome is not a refusal.
pub fn refusal_of(outcome: Outcome) -> Result<Refusal, AdminError> {
    if let Outcome::Refused { refusal } = outcome {
        return Ok(refusal);
    }
    Err(ProposeError::Unknown { why: "the command had an unexpected outcome".into() }.into())
}

/// Why a command or an admin request failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum AdminError {
    /// The control log did not commit the command, or could not confirm the leader.
    #[error(transparent)]
    Log(#[from] ProposeError),
    /// The membership was not changed.
    #[error(transparent)]
    Members(#[from] MembershipError),
    /// An artifact is missing, or could not be stored.
    #[error(transparent)]
    Artifact(#[from] ArtifactError),
    /// The backup was not made.
    #[error("{why}")]
    Backup {
        /// The file, and the reason.
        why: String,
    },
    /// This is a single server: it has no members.
    #[error(
        "this server was started without Raft, so servers can't be added or removed; in mode \
         static, change cluster.peers on every node; on a single node, switch to another mode \
         first"
    )]
    Alone,
}
