//! Rules of servers: enrolling with a token, recording, removal. Raft decides whether they vote.

use std::sync::Arc;

use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::level_range::LevelRange;
use crate::record::{CertificateRecord, Labels, NodeId, ServerRecord, TokenRole};
use crate::state::control_state::{Applied, State};
use crate::state::key_index::{self, KeyHash};
use crate::state::rules;

/// Maximum size in bytes of an address: a host name, a colon and a port.
const ADDRESS_MAX: usize = 260;

/// The fields of [`crate::command::Command::RedeemServer`].
pub(in crate::state) struct RedeemServerRequest<'a> {
    pub(in crate::state) jti: &'a str,
    pub(in crate::state) id: NodeId,
    pub(in crate::state) name: &'a str,
    pub(in crate::state) raft_addr: &'a str,
    pub(in crate::state) api_addr: &'a str,
    pub(in crate::state) certificate: &'a CertificateRecord,
    pub(in crate::state) levels: Option<LevelRange>,
}

fn check_address(field: &str, address: &str) -> Result<(), Refusal> {
    let is_valid = (1..=ADDRESS_MAX).contains(&address.len())
        && address.bytes().all(|byte| byte.is_ascii_graphic());
    if is_valid { Ok(()) } else { Err(rules::invalid(field, "host:port, printable ASCII")) }
}

/// Check the record of a server, including a removed one.
pub(in crate::state) fn check_server(server: &ServerRecord) -> Result<(), Refusal> {
    rules::check_server_id(server.id)?;
    rules::check_name(&server.name)?;
    check_address("raft_addr", &server.raft_addr)?;
    let may_be_unknown = [
        ("api_addr", &server.api_addr),
        ("worker_addr", &server.worker_addr),
        ("worker_fallback_addr", &server.worker_fallback_addr),
    ];
    for (field, address) in may_be_unknown {
        if !address.is_empty() {
            check_address(field, address)?;
        }
    }
    if !server.token_jti.is_empty() {
        rules::check_jti(&server.token_jti)?;
    }
    server
        .certificate
        .as_ref()
        .map_or(Ok(()), |certificate| rules::check_certificate(certificate).map(drop))
}

impl State {
    /// Count a use and record a server; for a key that this token admitted already, return the same
    /// id.
    pub(in crate::state) fn redeem_server(&mut self, request: &RedeemServerRequest<'_>) -> Applied {
        let token = self.valid_token(request.jti, &[TokenRole::Server])?;
        let uses = token.uses.len() as u64;
        let uses_max = token.uses_max;
        let existing_id = token.uses.get(&request.certificate.key_hash).copied();
        let key = rules::check_certificate(request.certificate)?;
        rules::check_name(request.name)?;
        check_address("raft_addr", request.raft_addr)?;
        check_address("api_addr", request.api_addr)?;
        if let Some(levels) = request.levels {
            self.check_level_supported(existing_id.unwrap_or(request.id), levels)?;
        }
        if let Some(id) = existing_id {
            return self.redeem_server_again(id, request);
        }
        if uses >= u64::from(uses_max) {
            return Err(Refusal::TokenUsedUp { jti: request.jti.to_owned(), uses_max });
        }
        if self.keys.owner(&key, self.now).is_some() {
            return Err(Refusal::KeyInUse);
        }
        let id = match request.id {
            0 => self.servers.last_key_value().map_or(1, |(last, _)| last + 1),
            id => id,
        };
        rules::check_server_id(id)?;
        if self.servers.contains_key(&id) {
            return Err(Refusal::ServerIdTaken { id });
        }
        self.check_key_limit()?;
        if let Some(token) = self.tokens.get_mut(request.jti) {
            Arc::make_mut(token).uses.insert(request.certificate.key_hash.clone(), id);
        }
        Ok(self.enrol_server(id, key, request))
    }

    fn enrol_server(
        &mut self,
        id: NodeId,
        key: KeyHash,
        request: &RedeemServerRequest<'_>,
    ) -> Outcome {
        let name =
            if request.name.is_empty() { format!("server-{id}") } else { request.name.to_owned() };
        self.keys.hold(key, id);
        self.record_server(ServerRecord {
            id,
            name: name.clone(),
            raft_addr: request.raft_addr.to_owned(),
            api_addr: request.api_addr.to_owned(),
            worker_addr: String::new(),
            worker_fallback_addr: String::new(),
            token_jti: request.jti.to_owned(),
            certificate: Some(request.certificate.clone()),
            enrolled_ms: self.now,
            removed: false,
            levels: request.levels.unwrap_or_default(),
            secret_hash: String::new(),
        });
        self.record_server_event(EventKind::ServerJoined, id, &name, request.raft_addr);
        Outcome::Redeemed { node_id: id, name, labels: Labels::new(), first: true }
    }

    /// Handle a retry after a lost response. The server's addresses may have changed.
    fn redeem_server_again(&mut self, id: NodeId, request: &RedeemServerRequest<'_>) -> Applied {
        let Some(server) = self.servers.get(&id) else {
            return Err(Refusal::ServerNotFound { id });
        };
        if server.removed {
            return Err(Refusal::ServerRemoved { id });
        }
        let mut server = ServerRecord::clone(server);
        request.raft_addr.clone_into(&mut server.raft_addr);
        request.api_addr.clone_into(&mut server.api_addr);
        server.certificate = Some(request.certificate.clone());
        server.levels = request.levels.unwrap_or(server.levels);
        let name = server.name.clone();
        self.record_server(server);
        Ok(Outcome::Redeemed { node_id: id, name, labels: Labels::new(), first: false })
    }

    pub(in crate::state) fn note_server(
        &mut self,
        id: NodeId,
        raft_addr: &str,
        api_addr: &str,
        levels: Option<LevelRange>,
    ) -> Applied {
        rules::check_server_id(id)?;
        check_address("raft_addr", raft_addr)?;
        if !api_addr.is_empty() {
            check_address("api_addr", api_addr)?;
        }
        let existing = self.servers.get(&id);
        if existing.is_some_and(|server| server.removed) {
            return Err(Refusal::ServerRemoved { id });
        }
        if let Some(levels) = levels {
            self.check_level_supported(id, levels)?;
        }
        let is_new = existing.is_none();
        let mut server = existing.map_or_else(
            || ServerRecord {
                id,
                name: format!("server-{id}"),
                raft_addr: String::new(),
                api_addr: String::new(),
                worker_addr: String::new(),
                worker_fallback_addr: String::new(),
                token_jti: String::new(),
                certificate: None,
                enrolled_ms: self.now,
                removed: false,
                levels: LevelRange::UNANNOUNCED,
                secret_hash: String::new(),
            },
            |server| ServerRecord::clone(server),
        );
        let levels = levels.unwrap_or(server.levels);
        let is_same = server.raft_addr == raft_addr && server.api_addr == api_addr;
        if is_same && server.levels == levels {
            return Ok(Outcome::Done);
        }
        raft_addr.clone_into(&mut server.raft_addr);
        api_addr.clone_into(&mut server.api_addr);
        server.levels = levels;
        let name = server.name.clone();
        self.record_server(server);
        if is_new {
            self.record_server_event(EventKind::ServerJoined, id, &name, raft_addr);
        }
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn note_worker_address(
        &mut self,
        id: NodeId,
        worker_addr: &str,
        fallback_addr: &str,
    ) -> Applied {
        check_address("worker_addr", worker_addr)?;
        if !fallback_addr.is_empty() {
            check_address("worker_fallback_addr", fallback_addr)?;
        }
        self.change_server(id, |server| {
            worker_addr.clone_into(&mut server.worker_addr);
            fallback_addr.clone_into(&mut server.worker_fallback_addr);
        })
    }

    pub(in crate::state) fn name_server(&mut self, id: NodeId, name: &str) -> Applied {
        rules::check_name(name)?;
        self.change_server(id, |server| name.clone_into(&mut server.name))
    }

    /// Change the record of a server that exists and is not removed.
    pub(in crate::state) fn change_server(
        &mut self,
        id: NodeId,
        change: impl FnOnce(&mut ServerRecord),
    ) -> Applied {
        let Some(existing) = self.servers.get(&id) else {
            return Err(Refusal::ServerNotFound { id });
        };
        if existing.removed {
            return Err(Refusal::ServerRemoved { id });
        }
        let mut server = ServerRecord::clone(existing);
        change(&mut server);
        if server != **existing {
            self.record_server(server);
        }
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn remove_server(&mut self, id: NodeId) -> Applied {
        let Some(server) = self.servers.get(&id) else {
            return Err(Refusal::ServerNotFound { id });
        };
        if server.removed {
            return Ok(Outcome::Done);
        }
        let mut server = ServerRecord::clone(server);
        server.removed = true;
        if let Some(certificate) = server.certificate.take()
            && let Some(key) = key_index::parse(&certificate.key_hash)
        {
            self.keys.release(key, id, certificate.not_after_ms);
        }
        let name = server.name.clone();
        self.record_server(server);
        self.record_server_event(EventKind::ServerRemoved, id, &name, "");
        Ok(Outcome::Done)
    }

    fn record_server(&mut self, server: ServerRecord) {
        self.digest.fold(&server);
        self.servers.insert(server.id, Arc::new(server));
    }

    /// Return a server's record, even if the server was removed.
    pub fn server(&self, id: NodeId) -> Option<&ServerRecord> {
        self.servers.get(&id).map(AsRef::as_ref)
    }

    /// Return the servers' records in order of id, including removed servers.
    pub fn servers(&self) -> impl Iterator<Item = &ServerRecord> {
        self.servers.values().map(AsRef::as_ref)
    }
}
