//! Builds the answer to one DNS query.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use hickory_proto::op::{Edns, Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, SOA, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};
use zlayer_core::project::DEFAULT;

use super::zone::Zone;

/// Seconds for which an answer, also a negative one, may be cached. It is short because endpoints
/// change with every update.
const TTL_SECS: u32 = 1;

/// Maximum size of an answer over UDP in bytes, whatever the client offers: the customary limit of
/// EDNS.
const UDP_BYTES_MAX: u16 = 4_096;

/// Bytes of the smallest record, an A record with a compressed name.
const RECORD_BYTES_MIN: usize = 16;

/// The transport that a query arrived on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// The subset of the endpoints that an answer contains.
#[derive(Clone, Copy)]
struct Window {
    /// A rotation that advances with each query, so that clients that use the first record spread
    /// over all endpoints.
    turn: usize,
    /// An upper bound on the number of records that fit into the answer.
    records_max: usize,
}

impl Window {
    fn select<T: Copy>(self, all: &[T]) -> impl Iterator<Item = T> {
        let (before, after) = all.split_at(self.turn.checked_rem(all.len()).unwrap_or(0));
        after.iter().chain(before).copied().take(self.records_max)
    }
}

/// Return the answer to a message with its response code; `None` if the message is not a query.
///
/// # Arguments
/// * `zone` - `None` while this server does not know the services.
/// * `turn` - a number that grows with each query.
pub(super) fn answer(
    zone: Option<&Zone>,
    message: &[u8],
    transport: Transport,
    turn: usize,
) -> Option<(Vec<u8>, ResponseCode)> {
    let header = Header::from_bytes(message).ok()?;
    if header.message_type != MessageType::Query {
        return None;
    }
    let mut response = Message::response(header.id, header.op_code);
    response.metadata.recursion_desired = header.recursion_desired;
    response.metadata.checking_disabled = header.checking_disabled;
    let request = Message::from_vec(message).ok().filter(|request| request.queries.len() == 1);
    let limit = match transport {
        Transport::Udp => request.as_ref().map_or(512, Message::max_payload).min(UDP_BYTES_MAX),
        Transport::Tcp => u16::MAX,
    };
    let window = Window { turn, records_max: usize::from(limit) / RECORD_BYTES_MIN };
    let code = match &request {
        _ if header.op_code != OpCode::Query => ResponseCode::NotImp,
        Some(request) => respond(zone, request, window, &mut response),
        None => ResponseCode::FormErr,
    };
    response.metadata.response_code = code;
    Some((encode(response, limit, transport)?, code))
}

fn respond(
    zone: Option<&Zone>,
    request: &Message,
    window: Window,
    response: &mut Message,
) -> ResponseCode {
    response.queries.clone_from(&request.queries);
    if let Some(request_edns) = &request.edns {
        let edns = response.edns.insert(Edns::new());
        edns.set_max_payload(UDP_BYTES_MAX).set_dnssec_ok(request_edns.flags().dnssec_ok);
    }
    if request.version() > 0 {
        return ResponseCode::BADVERS;
    }
    let Some(query) = request.queries.first() else { return ResponseCode::FormErr };
    let labels: Vec<String> = query
        .name
        .iter()
        .map(|label| String::from_utf8_lossy(label).to_ascii_lowercase())
        .collect();
    let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
    let [within @ .., "zlayer", "internal"] = labels.as_slice() else {
        return ResponseCode::Refused;
    };
    let is_transfer = matches!(query.query_type, RecordType::AXFR | RecordType::IXFR);
    if is_transfer || query.query_class != DNSClass::IN {
        return ResponseCode::Refused;
    }
    let Some(exists) = zone.and_then(|zone| look_up(zone, query, within, window, response)) else {
        return ResponseCode::ServFail;
    };
    response.metadata.authoritative = true;
    if response.answers.is_empty() {
        response.authorities.extend(soa());
    }
    if exists { ResponseCode::NoError } else { ResponseCode::NXDomain }
}

/// Add the records of a name, given by its labels within the zone; return whether the name exists.
/// None if the endpoints of its service are not known.
fn look_up(
    zone: &Zone,
    query: &Query,
    labels: &[&str],
    window: Window,
    response: &mut Message,
) -> Option<bool> {
    let (project, labels) = match labels {
        ["project"] | [_, "project"] => return Some(true),
        [within @ .., project, "project"] if within.last() == Some(&"service") => {
            (*project, within)
        }
        _ => (DEFAULT, labels),
    };
    let find = |name: &[&str]| zone.service(project, &name.join("."));
    let addresses = match labels {
        [] => {
            response.answers.extend(soa().filter(|_| query.query_type == RecordType::SOA));
            return Some(true);
        }
        ["service" | "addr"] => return Some(true),
        ["_tcp", name @ .., "service"] => return Some(find(name).is_some()),
        [port, "_tcp", name @ .., "service"] => {
            let (Some(port), Some(service)) = (port.strip_prefix('_'), find(name)) else {
                return Some(false);
            };
            let Some(endpoints) = service.known()?.ports.get(port) else {
                // A service without replicas has no known port names, so assume that the name
                // exists. Otherwise the service has no such port.
                return Some(service.ports.is_empty());
            };
            if query.query_type == RecordType::SRV {
                add_srv_records(&query.name, window.select(endpoints), response);
            }
            return Some(true);
        }
        [name @ .., "service"] => match find(name) {
            Some(service) => service.known()?.addresses.as_slice(),
            None => return Some(zone.has_subdomain(project, &name.join("."))),
        },
        [label, "addr"] => &[match parse_address_label(label) {
            Some(address) => address,
            None => return Some(false),
        }],
        _ => return Some(false),
    };
    // The addresses are sorted, with IPv4 first.
    let (v4, v6) = addresses.split_at(addresses.partition_point(IpAddr::is_ipv4));
    let wanted = match query.query_type {
        RecordType::A => v4,
        RecordType::AAAA => v6,
        RecordType::ANY => addresses,
        _ => &[],
    };
    response.answers.extend(window.select(wanted).map(|ip| address_record(query.name.clone(), ip)));
    Some(true)
}

fn add_srv_records(
    name: &Name,
    endpoints: impl Iterator<Item = SocketAddr>,
    response: &mut Message,
) {
    let mut named = BTreeSet::new();
    for endpoint in endpoints {
        let Some(target) = address_name(endpoint.ip()) else { continue };
        if named.insert(endpoint.ip()) {
            response.additionals.push(address_record(target.clone(), endpoint.ip()));
        }
        let data = RData::SRV(SRV::new(1, 1, endpoint.port(), target));
        response.answers.push(Record::from_rdata(name.clone(), TTL_SECS, data));
    }
}

fn address_record(name: Name, address: IpAddr) -> Record {
    let data = match address {
        IpAddr::V4(address) => RData::A(A(address)),
        IpAddr::V6(address) => RData::AAAA(AAAA(address)),
    };
    Record::from_rdata(name, TTL_SECS, data)
}

/// Return the name of an address, such as `10-0-0-5.addr.zlayer.internal`: node names need not be
/// unique.
fn address_name(address: IpAddr) -> Option<Name> {
    let label = match address {
        IpAddr::V4(address) => address.to_string().replace('.', "-"),
        IpAddr::V6(address) => address.segments().map(|part| format!("{part:x}")).join("-"),
    };
    Name::from_labels([label.as_str(), "addr", "zlayer", "internal"].map(str::as_bytes)).ok()
}

fn parse_address_label(label: &str) -> Option<IpAddr> {
    [".", ":"].into_iter().find_map(|separator| label.replace('-', separator).parse().ok())
}

/// Return the record that tells resolvers how long they may cache a negative answer.
fn soa() -> Option<Record> {
    let zone = Name::from_labels(["zlayer", "internal"].map(str::as_bytes)).ok()?;
    let data = SOA::new(zone.clone(), zone.clone(), 1, 3_600, 600, 86_400, TTL_SECS);
    Some(Record::from_rdata(zone, TTL_SECS, RData::SOA(data)))
}

/// Encode a response in at most `limit` bytes. The addresses of SRV targets are dropped first,
/// since a client can query them separately. Then the answers that still do not fit are dropped.
fn encode(mut response: Message, limit: u16, transport: Transport) -> Option<Vec<u8>> {
    let mut bytes = encode_within(&response, limit)?;
    if Header::from_bytes(&bytes).ok()?.truncation {
        response.additionals.clear();
        bytes = encode_within(&response, limit)?;
    }
    let header = Header::from_bytes(&bytes).ok()?;
    // Over TCP a client has nothing larger to try, and may discard an answer that is marked as
    // truncated.
    if header.truncation && transport == Transport::Tcp {
        response.answers.truncate(header.counts.answers.into());
        bytes = encode_within(&response, limit)?;
    }
    Some(bytes)
}

fn encode_within(response: &Message, limit: u16) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(512);
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(limit);
    response.emit(&mut encoder).ok()?;
    encoder.trim();
    Some(bytes)
}
