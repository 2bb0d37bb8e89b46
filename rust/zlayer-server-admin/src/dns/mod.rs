//! DNS for services: authoritative answers for `zlayer.internal` from this server's feed of
//! services, without recursion.
//!
//! ```text
//!  services::feed ──> live_zone ──> zone: endpoints by name ──> answer: one message ──> port: UDP, TCP and their limits
//! ```

mod answer;
mod live_zone;
mod port;
#[cfg(test)]
mod tests;
mod udp;
mod zone;

pub use port::DnsPort;
