//! The loads of `zlayer-load` on the servers that we compare with: etcd, a plain grpcio server and a bare TCP echo.
//!
//! The program reads one JSON document of options from standard input, runs that load, and writes one JSON report to
//! standard output. On a failure it writes the reason to standard error and exits with 1. The scripts in `benches/peers`
//! build and run it; it is not part of the package.

mod echo;
mod etcd_keepalive;
mod etcd_options;
mod etcd_put;
mod etcd_watch;
mod heartbeats;
mod load;
mod peer_options;

use std::error::Error;
use std::io::{self, Read, Write};
use std::process::ExitCode;

use crate::load::Load;

/// Longest options. Chosen: they hold a few certificates and addresses.
const OPTIONS_BYTES_MAX: usize = 1 << 20;

fn main() -> ExitCode {
    let Err(error) = run() else { return ExitCode::SUCCESS };
    let _ = writeln!(io::stderr(), "{error}");
    ExitCode::FAILURE
}

fn run() -> Result<(), Box<dyn Error>> {
    if std::env::args_os().len() > 1 {
        return Err("usage: zlayer-peer-load < OPTIONS.json".into());
    }
    let mut options = Vec::new();
    io::stdin().take(OPTIONS_BYTES_MAX as u64 + 1).read_to_end(&mut options)?;
    if options.len() > OPTIONS_BYTES_MAX {
        return Err(format!("load options: longer than {OPTIONS_BYTES_MAX} bytes").into());
    }
    let mut report = Load::from_json(&options)?.run()?;
    report.push(b'\n');
    Ok(io::stdout().write_all(&report)?)
}
