//! Finds an artifact among the servers, and copies it to a majority of them.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use zlayer_core::record::NodeId;
use zlayer_net::artifacts::error::{ArtifactError, Reason};
use zlayer_net::artifacts::fetch::Backoff;
use zlayer_net::artifacts::link::{Answer, Link, Source, Verb};

use super::state::{Artifacts, Holders, spawn};

/// Ask all other servers concurrently; responses arrive as they are ready. A request finishes even
/// if its response is no longer awaited.
fn ask_all(
    holders: &Holders,
    ask: impl Fn(&Source) -> Answer + Clone + Send + 'static,
) -> Receiver<(NodeId, String, Answer)> {
    let (sender, answers) = channel();
    for (id, source) in holders.others.iter().cloned() {
        let sender = sender.clone();
        let ask = ask.clone();
        spawn(move || drop(sender.send((id, source.label.clone(), ask(&source)))));
    }
    answers
}

impl Artifacts {
    /// Look for an artifact on all servers, and return its size.
    ///
    /// With `is_quick`, the search ends once a majority lacks the artifact, so that an unresponsive
    /// server does not delay uploads.
    pub(super) fn find(&self, sha256: &str, is_quick: bool) -> Answer {
        self.path(sha256)?;
        if let Some(size) = self.retain(sha256) {
            return Ok(size);
        }
        let holders = self.holders();
        let hash = sha256.to_owned();
        let mut lacking = 1;
        let mut failures = Vec::new();
        for (_, label, answer) in
            ask_all(&holders, move |source| Ok(Link::request(source, &hash, Verb::Find)?.1))
        {
            match answer {
                Ok(size) => return Ok(size),
                Err(error) if error.reason == Reason::Missing => lacking += 1,
                Err(error) => failures.push((label, error)),
            }
            if is_quick && lacking >= holders.majority() {
                break;
            }
        }
        let error =
            ArtifactError::combine(&format!("no server has the artifact {sha256}"), &failures);
        Err(ArtifactError { reason: Reason::Missing, ..error })
    }

    /// Copy an artifact until a majority of the voters has it on disk. The server `leaving` is not
    /// counted.
    pub(super) fn replicate(
        self: &Arc<Self>,
        sha256: &str,
        size: u64,
        leaving: Option<NodeId>,
    ) -> Result<(), ArtifactError> {
        let actual_size = self.find(sha256, false)?;
        if actual_size != size {
            let message = format!("the artifact {sha256} has {actual_size} bytes, not {size}");
            return Err(ArtifactError::new(Reason::Corrupt, message));
        }
        self.fetch(sha256, size)?;
        let mut holders = self.holders();
        holders.voters.retain(|id| Some(*id) != leaving);
        let mut copies = usize::from(holders.voters.contains(&self.common.node_id));
        let this = Arc::clone(self);
        let hash = sha256.to_owned();
        let answers = ask_all(&holders, move |source| this.put(source, &hash, size));
        let mut failures = Vec::new();
        while copies < holders.majority() {
            match answers.recv() {
                Ok((id, _, Ok(_))) => copies += usize::from(holders.voters.contains(&id)),
                Ok((_, label, Err(error))) => failures.push((label, error)),
                Err(_) if holders.act_with.is_some_and(|enough| copies >= enough) => break,
                Err(_) => {
                    let voters = holders.voters.len();
                    let needed = holders.majority();
                    let summary = format!(
                        "the artifact is on {copies} of {voters} servers, and needs {needed}"
                    );
                    let error = ArtifactError::combine(&summary, &failures);
                    let is_permanent = error.reason >= Reason::Corrupt;
                    let reason = if is_permanent { error.reason } else { Reason::Unavailable };
                    return Err(ArtifactError { reason, ..error });
                }
            }
        }
        Ok(())
    }

    /// Send another server the part of an artifact that it is missing. Retries while that server is
    /// busy.
    fn put(&self, to: &Source, sha256: &str, size: u64) -> Answer {
        let stopping = &self.common.stopping;
        let mut backoff = Backoff::default();
        let (mut link, offset) = loop {
            match Link::request(to, sha256, Verb::Put { size }) {
                Err(error) if error.reason == Reason::Busy => backoff.wait(stopping)?,
                result => break result?,
            }
        };
        link.send_file(&self.path(sha256)?, offset, stopping)?;
        let answer: Answer = link.receive()?;
        if answer.as_ref().is_err_and(|error| error.reason == Reason::Corrupt) {
            self.verify(sha256);
        }
        answer
    }
}
