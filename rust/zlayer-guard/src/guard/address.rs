//! A change of the node's IP address.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};

use super::Guard;
use crate::policy::Now;
use crate::policy::phase::ReplicaEvent;
use crate::sys::listeners::Listeners;

impl Guard {
    /// Give all later processes this address, and restart the replicas that listen on one that the
    /// machine has lost.
    pub(super) fn change_address(&mut self, now: Now, ip: &str) {
        self.listeners = Listeners::default(); // The last reading may be a second old.
        let mut stranded = Vec::new();
        for (name, entry) in &mut self.replicas {
            let spec = &mut entry.replica.spec;
            let Some(old) = spec.address.as_ref().filter(|old| old.ip != ip) else { continue };
            let Some(moved) = spec.at_address(ip) else { continue };
            let lost = old.ip.parse::<IpAddr>().ok().filter(|old| is_lost(*old));
            let mut ports = spec.ports.values();
            let listeners = &mut self.listeners;
            let lost = lost
                .filter(|old| ports.any(|port| listeners.addresses(now.boot, *port).contains(old)));
            *spec = moved;
            stranded.extend(lost.map(|old| (name.clone(), old)));
        }
        for (name, old) in stranded {
            let detail = format!("the node's address has changed from {old} to {ip}");
            self.drive(now, &name, ReplicaEvent::AddressLost { detail });
            self.changed(&name);
        }
    }
}

fn is_lost(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
