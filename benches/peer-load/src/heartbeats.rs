//! The in-turn phase against other kinds of servers.

use std::time::Duration;

use zlayer_client::session::{Transport, Trust, parse_server};
use zlayer_load::LoadError;
use zlayer_load::driver::{
    Meter, OpenPlan, Process, Report, ReportTurn, Target, Turn, TurnPlan, drive_in_turn, open_all,
    settled_rss,
};

use crate::etcd_keepalive::EtcdTurn;
use crate::peer_options::PeerOptions;

/// Run the in-turn phase against etcd.
pub(crate) async fn etcd(options: PeerOptions) -> Result<Report, LoadError> {
    let (address, trust) = target(&options)?;
    let identity = trust.client(&options.cert_pem, &options.key_pem)?;
    let open = move |_| EtcdTurn::open(address.clone(), trust.clone(), identity.clone());
    compare(&options, open).await
}

/// Run the in-turn phase against a plain grpcio server with our messages.
pub(crate) async fn grpcio(options: PeerOptions) -> Result<Report, LoadError> {
    let (address, trust) = target(&options)?;
    let identity = trust.client(&options.cert_pem, &options.key_pem)?;
    let transport = Transport::Grpc;
    let target = Target { address, trust, identity, incarnation: 1, watch: false, transport };
    compare(&options, move |_| ReportTurn::open(target.clone())).await
}

fn target(options: &PeerOptions) -> Result<(String, Trust), LoadError> {
    let address = parse_server(options.server.first().unwrap_or_default())?;
    Ok((address, options.trust()?))
}

async fn compare<T, F, A>(options: &PeerOptions, open: F) -> Result<Report, LoadError>
where
    T: Turn,
    F: Fn(usize) -> A + Send + Sync + 'static,
    A: Future<Output = Result<T, String>> + Send,
{
    let opening = OpenPlan {
        count: options.connections,
        in_flight: options.connect_in_flight,
        time: Duration::from_secs_f64(options.timeout_seconds),
    };
    let turns = TurnPlan {
        in_flight: options.in_flight,
        warm_up: Duration::from_secs_f64(options.warm_up_seconds),
        measured: Duration::from_secs_f64(options.seconds),
    };
    measure(options.server_pid, opening, turns, open).await
}

/// Open the connections and drive them in turn; report what that costs the server's process.
pub(crate) async fn measure<T, F, A>(
    server_pid: u32,
    opening: OpenPlan,
    turns: TurnPlan,
    open: F,
) -> Result<Report, LoadError>
where
    T: Turn,
    F: Fn(usize) -> A + Send + Sync + 'static,
    A: Future<Output = Result<T, String>> + Send,
{
    let process = Process::new(server_pid)?;
    let rss_before = settled_rss(&[process]).await?;
    let meter = Meter::start(process)?;
    let connections = open_all(opening, open).await?;
    let connect = meter.stage(opening.count)?;
    let rss_growth = settled_rss(&[process]).await? as f64 - rss_before as f64;
    let (figures, connections) = drive_in_turn(connections, turns, &[process]).await?;
    drop(connections);
    Ok(Report::of_turns(opening.count, &figures, rss_growth, connect))
}
