//! Decides whether a message is answered here, forwarded or dropped.

use hickory_proto::op::{Edns, Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, PTR};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};

use super::names::Names;

/// Maximum size in bytes of a query, and of our own answers over UDP.
pub(super) const MESSAGE_BYTES_MAX: u16 = 4_096;

/// Seconds for which an answer may be cached. A replica's address changes with every update, and
/// the old replica stops 2 s later by default.
const TTL_SECS: u32 = 1;

/// The transport that a query arrived on.
#[derive(Clone, Copy)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// What to do with a query.
pub(super) enum Action {
    Respond(Vec<u8>),
    Forward(Fallbacks),
}

/// Our own responses to a forwarded query.
pub(super) struct Fallbacks {
    /// The response if no upstream server responds.
    pub(super) failure: Vec<u8>,
    /// For one of our names, the empty answer that replaces an upstream server's NXDOMAIN.
    no_data: Option<Vec<u8>>,
}

impl Fallbacks {
    /// Return what the client gets for an upstream server's response.
    pub(super) fn relay<'a>(&'a self, response: &'a [u8]) -> &'a [u8] {
        let denies_name = Header::from_bytes(response)
            .is_ok_and(|header| header.response_code == ResponseCode::NXDomain);
        self.no_data.as_deref().filter(|_| denies_name).unwrap_or(response)
    }
}

/// Why a query is for the upstream servers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unknown {
    Name,
    RecordType,
}

/// Decide what to do with a message; `None` if it is not a query.
pub(super) fn decide(message: &[u8], transport: Transport) -> Option<Action> {
    let header = Header::from_bytes(message).ok()?;
    if header.message_type != MessageType::Query {
        return None;
    }
    let mut response = Message::response(header.id, header.op_code);
    response.metadata.recursion_desired = header.recursion_desired;
    response.metadata.recursion_available = true;
    let request = Message::from_vec(message).ok().filter(|request| request.queries.len() == 1);
    let code = match &request {
        // The node's resolver may accept updates from its own machine, so they are not forwarded.
        _ if header.op_code != OpCode::Query => Ok(ResponseCode::NotImp),
        Some(request) => answer(request, &mut response),
        None => Ok(ResponseCode::FormErr),
    };
    let bytes_max = match transport {
        Transport::Udp => request.as_ref().map_or(512, Message::max_payload).min(MESSAGE_BYTES_MAX),
        Transport::Tcp => u16::MAX,
    };
    let mut encode = |code| {
        response.metadata.response_code = code;
        let mut bytes = Vec::new();
        let mut encoder = BinEncoder::new(&mut bytes);
        encoder.set_max_size(bytes_max);
        response.emit(&mut encoder).ok()?;
        encoder.trim();
        Some(bytes)
    };
    Some(match code {
        Ok(code) => Action::Respond(encode(code)?),
        Err(unknown) => Action::Forward(Fallbacks {
            failure: encode(ResponseCode::ServFail)?,
            no_data: encode(ResponseCode::NoError).filter(|_| unknown == Unknown::RecordType),
        }),
    })
}

/// Fill in the response and return its code, unless the query is for the upstream servers.
fn answer(request: &Message, response: &mut Message) -> Result<ResponseCode, Unknown> {
    let Some(query) = request.queries.first() else { return Ok(ResponseCode::FormErr) };
    response.queries.push(query.clone());
    if request.edns.is_some() {
        response.edns.insert(Edns::new()).set_max_payload(MESSAGE_BYTES_MAX);
    }
    if request.version() > 0 {
        return Ok(ResponseCode::BADVERS);
    }
    let is_transfer = matches!(query.query_type, RecordType::AXFR | RecordType::IXFR);
    if is_transfer || query.query_class != DNSClass::IN {
        return Ok(ResponseCode::Refused);
    }
    let Ok(names) = Names::read() else { return Ok(ResponseCode::ServFail) };
    let mut records = look_up(&names, query)?;
    // Ids are random, so clients that use only the first address spread over all addresses.
    let first = usize::from(request.metadata.id).checked_rem(records.len()).unwrap_or(0);
    records.rotate_left(first);
    for data in records {
        response.answers.push(Record::from_rdata(query.name.clone(), TTL_SECS, data));
    }
    response.metadata.authoritative = true;
    Ok(ResponseCode::NoError)
}

/// Return the records that answer a query.
fn look_up(names: &Names, query: &Query) -> Result<Vec<RData>, Unknown> {
    if query.query_type == RecordType::PTR
        && let Ok(network) = query.name.parse_arpa_name()
        && network.prefix_len() == network.max_prefix_len()
    {
        let labels = names.name_of(&network.addr().to_string()).ok_or(Unknown::Name)?.split('.');
        let name = Name::from_labels(labels.map(str::as_bytes)).map_err(|_| Unknown::Name)?;
        return Ok(vec![RData::PTR(PTR(name))]);
    }
    let labels: Vec<_> = query.name.iter().map(String::from_utf8_lossy).collect();
    let addresses = names.addresses_of(&labels.join(".")).ok_or(Unknown::Name)?;
    match query.query_type {
        RecordType::A | RecordType::ANY => Ok(addresses.into_iter().map(A).map(RData::A).collect()),
        // A public IPv6 address would lead past the replica that has the name.
        RecordType::AAAA => Ok(Vec::new()),
        // A name without a domain has no public records.
        _ if labels.len() == 1 => Ok(Vec::new()),
        _ => Err(Unknown::RecordType),
    }
}
