//! Admission slots for unfinished handshakes on the servers' port: the hosts of known servers do
//! not compete with strangers.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use zlayer_net::handshakes::{Handshake, HandshakeLimits, Handshakes};

use super::address_book::AddressBook;

/// Limits for unknown hosts. A silent connection costs a few KiB.
const STRANGERS: HandshakeLimits = HandshakeLimits {
    total_max: 512,
    source_max: 128,
    first_byte: Duration::from_secs(1),
    whole: Duration::from_secs(5),
};

/// Limits for the hosts of known servers: enough for seven servers that each dial four channels
/// several times at once.
const SERVERS: HandshakeLimits = HandshakeLimits { total_max: 256, ..STRANGERS };

/// The unfinished handshakes of the port, in two classes by source.
pub(super) struct PeerHandshakes {
    addresses: Arc<AddressBook>,
    servers: Handshakes,
    strangers: Handshakes,
}

impl PeerHandshakes {
    pub(super) fn new(addresses: Arc<AddressBook>) -> Self {
        let servers = Handshakes::new(SERVERS);
        let strangers = Handshakes::new(STRANGERS);
        Self { addresses, servers, strangers }
    }

    /// Admit a newly accepted connection, evicting another one of its class if necessary.
    pub(super) fn admit(&self, address: IpAddr) -> Handshake {
        let is_server = self.addresses.is_host(address);
        let class = if is_server { &self.servers } else { &self.strangers };
        class.admit(address)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::FutureExt;

    use super::*;
    use zlayer_net::handshakes::HandshakeError;

    /// Return the error that has ended a pending handshake, if any.
    fn ended(handshake: &mut Handshake) -> Option<HandshakeError> {
        handshake.step(pending::<Result<(), _>>()).now_or_never().and_then(Result::err)
    }

    #[tokio::test]
    async fn a_flood_of_unknown_hosts_evicts_no_handshake_of_a_known_server() {
        let addresses = Arc::<AddressBook>::default();
        let server = IpAddr::from([10, 0, 0, 1]);
        let stranger = IpAddr::from([10, 0, 0, 2]);
        addresses.record_host(2, server);
        let handshakes = PeerHandshakes::new(addresses);
        let [mut server_handshake, mut stranger_handshake] = [server, stranger].map(|from| {
            let mut slow = handshakes.admit(from);
            slow.mark_hello_received();
            slow
        });
        let flood = (0..1_000_u32).map(|n| {
            let mut handshake = handshakes.admit(IpAddr::from((0x0b00_0000 + n).to_be_bytes()));
            handshake.mark_hello_received();
            handshake
        });
        let _flood: Vec<_> = flood.collect();
        assert_eq!(ended(&mut stranger_handshake), Some(HandshakeError::Limit("port_limit")));
        assert_eq!(ended(&mut server_handshake), None);
    }
}
