#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, Record, RecordType};
use zlayer_requests::TablePosition;

use super::answer::{Transport, answer};
use super::udp;
use super::zone::Zone;
use crate::services::table::{Item, ReplicaSummary, ServiceSummary, ServiceTable};

const SRV_NAME: &str = "_http._tcp.web.service.zlayer.internal.";

/// A zone with one service, whose replicas have these addresses; those marked with `!` are not
/// endpoints.
fn zone(service: &str, addresses: impl IntoIterator<Item = impl AsRef<str>>) -> Zone {
    let replicas = (1..).zip(addresses).map(|(fence, address)| {
        let replica = ReplicaSummary {
            slot: 0,
            version: 1,
            node_id: 1_000,
            node_name: "a".into(),
            state: "healthy".into(),
            restarts: 0,
            detail: String::new(),
            ports: [("http".to_owned(), 20_000 + fence as u16)].into(),
            address: address.as_ref().trim_start_matches('!').into(),
            is_endpoint: !address.as_ref().starts_with('!'),
            stop_cause: None,
        };
        (fence, Item::Replica(replica))
    });
    let mut table = ServiceTable::default();
    let mut zone = Zone::default();
    let summary = ServiceSummary { version: 1, wanted: 1, ready: 1, phase: "done".into() };
    table.set_service(&service.into(), replicas.chain([(0, Item::Service(summary))]).collect());
    zone.follow(vec![table.read(TablePosition::default(), |_| true, usize::MAX)]);
    zone
}

fn query(name: &str, kind: RecordType, payload: Option<u16>) -> Vec<u8> {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    if let Some(payload) = payload {
        message.edns.insert(Edns::new()).set_max_payload(payload);
    }
    message.to_vec().unwrap()
}

fn ask(zone: &Zone, name: &str, kind: RecordType) -> Message {
    let (bytes, _) = answer(Some(zone), &query(name, kind, None), Transport::Udp, 0).unwrap();
    Message::from_vec(&bytes).unwrap()
}

fn data(records: &[Record]) -> Vec<String> {
    records.iter().map(|record| record.data.to_string()).collect()
}

#[test]
fn a_large_service_is_watched_from_its_first_query_and_never_looks_empty() {
    let mut zone = zone("db", ["10.0.0.5"]);
    let declared = vec![(4_999, "Web".into()), (1, "db".into())];
    let watched = zone.declare(declared.clone());
    assert!(watched.contains("db") && !watched.contains("Web"));
    for (name, kind) in
        [("web.service.zlayer.internal.", RecordType::A), (SRV_NAME, RecordType::SRV)]
    {
        assert_eq!(ask(&zone, name, kind).response_code, ResponseCode::ServFail);
    }
    assert!(zone.has_new_query() && zone.declare(declared).contains("Web"));
    assert!(zone.declare(Vec::new()).names.is_empty());
    assert_eq!(ask(&zone, SRV_NAME, RecordType::SRV).response_code, ResponseCode::NXDomain);
}

#[test]
fn a_service_of_a_project_has_names_below_that_project_only() {
    let zone = zone("red..web", ["10.0.0.5"]);
    let resolve = |name, kind| ask(&zone, &format!("{name}.zlayer.internal."), kind);
    assert_eq!(data(&resolve("web.service.red.project", RecordType::A).answers), ["10.0.0.5"]);
    assert_eq!(resolve("_http._tcp.web.service.red.project", RecordType::SRV).answers.len(), 1);
    for name in ["web.service", "web.service.blue.project", "web.red.project"] {
        assert_eq!(resolve(name, RecordType::A).response_code, ResponseCode::NXDomain, "{name}");
    }
    for name in ["project", "red.project", "service.red.project"] {
        assert_eq!(resolve(name, RecordType::A).response_code, ResponseCode::NoError, "{name}");
    }
}

#[test]
fn endpoints_are_found_by_either_name_and_the_targets_resolve() {
    let zone = zone("Web", ["10.0.0.5", "10.0.0.5", "fd00::7", "!10.0.0.6"]);
    let resolve = |name, kind| data(&ask(&zone, name, kind).answers);
    assert_eq!(resolve("wEB.Service.zlayer.internal.", RecordType::A), ["10.0.0.5"]);
    assert_eq!(resolve("web.service.zlayer.internal.", RecordType::AAAA), ["fd00::7"]);
    let srv = ask(&zone, SRV_NAME, RecordType::SRV);
    let (v4, v6) = ("10-0-0-5.addr.zlayer.internal.", "fd00-0-0-0-0-0-0-7.addr.zlayer.internal.");
    assert_eq!(
        data(&srv.answers),
        [format!("1 1 20001 {v4}"), format!("1 1 20002 {v4}"), format!("1 1 20003 {v6}")]
    );
    assert_eq!(data(&srv.additionals), ["10.0.0.5", "fd00::7"]);
    assert_eq!(resolve(v4, RecordType::A), ["10.0.0.5"]);
    assert_eq!(resolve(v6, RecordType::AAAA), ["fd00::7"]);
}

#[test]
fn a_name_without_records_differs_from_an_unknown_name_and_from_another_zone() {
    let zone = zone("api.shop", ["!10.0.0.5"]);
    for (name, code) in [
        ("api.shop.service.zlayer.internal.", ResponseCode::NoError),
        ("_http._tcp.api.shop.service.zlayer.internal.", ResponseCode::NoError),
        ("_tcp.api.shop.service.zlayer.internal.", ResponseCode::NoError),
        ("shop.service.zlayer.internal.", ResponseCode::NoError),
        ("service.zlayer.internal.", ResponseCode::NoError),
        ("_admin._tcp.api.shop.service.zlayer.internal.", ResponseCode::NXDomain),
        ("hop.service.zlayer.internal.", ResponseCode::NXDomain),
        ("10-0-5.addr.zlayer.internal.", ResponseCode::NXDomain),
        ("example.org.", ResponseCode::Refused),
    ] {
        for kind in [RecordType::A, RecordType::SRV] {
            let response = ask(&zone, name, kind);
            assert_eq!((response.response_code, response.answers.len()), (code, 0), "{name}");
            assert_eq!(response.authorities.is_empty(), code == ResponseCode::Refused, "{name}");
            assert!(!response.recursion_available);
        }
    }
}

#[test]
fn a_large_answer_is_truncated_to_the_clients_limit() {
    let addresses = |count| (1..=count).map(|n| Ipv4Addr::from_bits(0x0a00_0000 + n).to_string());
    for (count, transport, payload, limit, is_truncated, at_least) in [
        (8, Transport::Udp, None, 512, false, 8),
        (60, Transport::Udp, None, 512, true, 8),
        (60, Transport::Udp, Some(1_232), 1_232, true, 20),
        (60, Transport::Udp, Some(8_192), 4_096, false, 60),
        (1_000, Transport::Udp, Some(65_000), 4_096, true, 75),
        (700, Transport::Tcp, None, 65_535, false, 700),
        (5_000, Transport::Tcp, Some(512), 65_535, false, 750),
    ] {
        let zone = zone("web", addresses(count));
        let request = query(SRV_NAME, RecordType::SRV, payload);
        let (bytes, _) = answer(Some(&zone), &request, transport, 3).unwrap();
        let response = Message::from_vec(&bytes).unwrap();
        let distinct: BTreeSet<String> = data(&response.answers).into_iter().collect();
        let case = format!("{count} {transport:?} {payload:?}: {} records", distinct.len());
        assert!(bytes.len() <= limit && distinct.len() >= at_least, "{case}");
        assert_eq!(response.truncation, is_truncated, "{case}");
        assert_eq!(response.edns.is_some(), payload.is_some(), "{case}");
    }
}

#[test]
fn malformed_queries_get_an_error_or_no_answer() {
    let zone = zone("web", ["10.0.0.5"]);
    let good = query(SRV_NAME, RecordType::SRV, None);
    let code = |zone, bytes: &[u8]| answer(zone, bytes, Transport::Udp, 0).map(|(_, code)| code);
    for length in 0..good.len() {
        let expected = (length >= 12).then_some(ResponseCode::FormErr);
        assert_eq!(code(Some(&zone), &good[..length]), expected, "{length}");
    }
    let (response, _) = answer(Some(&zone), &good, Transport::Udp, 0).unwrap();
    assert_eq!(code(Some(&zone), &response), None);
    assert_eq!(code(None, &good), Some(ResponseCode::ServFail));
    let transfer = query("zlayer.internal.", RecordType::AXFR, None);
    assert_eq!(code(Some(&zone), &transfer), Some(ResponseCode::Refused));
}

#[test]
fn the_do_and_cd_bits_are_echoed() {
    let zone = zone("web", ["10.0.0.5"]);
    for name in [SRV_NAME, "none.zlayer.internal.", "example.org."] {
        for bits in [(false, false), (true, false), (false, true), (true, true)] {
            let mut request = Message::from_vec(&query(name, RecordType::SRV, Some(512))).unwrap();
            request.edns.as_mut().unwrap().set_dnssec_ok(bits.0);
            request.metadata.checking_disabled = bits.1;
            let (bytes, _) =
                answer(Some(&zone), &request.to_vec().unwrap(), Transport::Udp, 0).unwrap();
            let response = Message::from_vec(&bytes).unwrap();
            let is_ok = response.edns.as_ref().unwrap().flags().dnssec_ok;
            assert_eq!((is_ok, response.checking_disabled), bits, "{name}");
        }
    }
}

#[tokio::test]
async fn an_answer_is_sent_from_the_queried_address() {
    for wildcard in ["0.0.0.0:0", "[::]:0"] {
        let bound = match udp::bind(wildcard.parse().unwrap()) {
            // A kernel without IPv6.
            Err(error) if error.raw_os_error() == Some(libc::EAFNOSUPPORT) => continue,
            bound => bound.unwrap(),
        };
        let server = tokio::net::UdpSocket::from_std(bound).unwrap();
        let client = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        for last in [2, 1, 3] {
            let destination = std::net::SocketAddr::from((
                [127, 0, 0, last],
                server.local_addr().unwrap().port(),
            ));
            client.send_to(b"query", destination).await.unwrap();
            let mut data = [0; 16];
            let (length, path) = udp::receive(&server, &mut data).await.unwrap();
            udp::send(&server, &data[..length], &path).await.unwrap();
            assert_eq!(client.recv_from(&mut data).await.unwrap(), (5, destination), "{wildcard}");
        }
    }
}
