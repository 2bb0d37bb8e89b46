//! The guard of a worker: the parent process of all its replicas. Replicas outlive the daemon, but
//! not the guard.
//!
//! A worker's daemon starts the guard, and talks to it over a socket; README.md describes the
//! protocol. The guard has one thread and one event loop. Its decisions are in `policy`, which
//! reads no clock and makes no system call.

mod container;
mod guard;
mod hold;
mod logs;
mod policy;
mod resolver;
mod start;
mod sys;
mod wire;

use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use guard::upgrade::STATE_VERSION;
use guard::{CgroupChoice, Guard, Settings};

const USAGE: &str = "\
zlayer-guard: runs the replicas of a zlayer worker

  zlayer-guard start --dir DIR [--cgroup auto|none|PATH] [--logs-cap BYTES] [--idle-ms MS]
      starts the guard in the background, with its socket at DIR/guard.sock
  zlayer-guard cat FILE...
      prints what replicas wrote to these log files
  zlayer-guard hold DESCRIPTOR STOP-TIMEOUT-MS STOP-AT-MS KILL-AT-MS COMMAND...
      runs the command of `zlayerd lock`
  zlayer-guard launch DESCRIPTOR
      runs a program in a container
  zlayer-guard resolve FOLDER UDP-DESCRIPTOR TCP-DESCRIPTOR STOP-DESCRIPTOR
      starts the DNS server of a replica in a private network, in the background
  zlayer-guard discard DIR FOLDER...
      deletes the folders of containers and tasks; one that contains a mount is recorded in DIR
  zlayer-guard version
  zlayer-guard accepts STATE-VERSION
      exits with 0 when an upgrade from a guard with this version of state is possible
";

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let outcome = match arguments.split_first() {
        Some((subcommand, rest)) if subcommand == "hold" => hold::run(rest),
        _ => arguments
            .iter()
            .map(|word| to_utf8(word))
            .collect::<Result<Vec<_>, _>>()
            .and_then(|words| run(&words)),
    };
    match outcome {
        Ok(code) => ExitCode::from(code),
        Err(text) => {
            // A write error is ignored: there is nowhere else to report it.
            let _ = writeln!(std::io::stderr(), "zlayer-guard: {text}");
            ExitCode::from(1)
        }
    }
}

fn to_utf8(argument: &OsStr) -> Result<String, String> {
    let refusal = || format!("{} is not UTF-8: use a path that is", argument.display());
    argument.to_str().map(str::to_owned).ok_or_else(refusal)
}

fn run(arguments: &[String]) -> Result<u8, String> {
    let (subcommand, rest) = arguments.split_first().ok_or(USAGE)?;
    match (subcommand.as_str(), rest) {
        ("start", rest) => start::start(&settings(rest)?.dir, rest).map(|()| 0),
        ("watch", rest) => start::watch(&settings(rest)?.dir, rest),
        ("run", rest) => run_guard(settings(rest)?),
        ("resume", [memfd]) => {
            let memfd = memfd.parse().map_err(|_| format!("{memfd:?} is not a file descriptor"))?;
            let guard = Guard::resume(memfd)
                .map_err(|error| format!("the state left by an upgrade: {error}"))?;
            guard.run().map(|()| 0).map_err(|error| error.to_string())
        }
        ("accepts", [version]) => {
            let is_known =
                version.parse().is_ok_and(|number| (1..=STATE_VERSION).contains(&number));
            Ok(u8::from(!is_known))
        }
        ("launch", [descriptor]) => container::launch(descriptor),
        ("resolve", [folder, udp, tcp, stop]) => resolver::start(Path::new(folder), udp, tcp, stop)
            .map(|()| 0)
            .map_err(|error| error.to_string()),
        ("discard", [dir, folders @ ..]) => Ok(container::discard(Path::new(dir), folders)),
        ("cat", files) => cat(files).map(|()| 0),
        ("version", []) => print(env!("CARGO_PKG_VERSION")).map(|()| 0),
        _ => Err(USAGE.into()),
    }
}

/// Runs the guard itself, as a child of the watching process.
fn run_guard(settings: Settings) -> Result<u8, String> {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    match Guard::open(settings) {
        Ok(guard) => {
            // The `start` process may have exited already.
            let _ =
                std::io::stdout().write_all(start::READY).and_then(|()| std::io::stdout().flush());
            start::close_stdout();
            guard.run().map(|()| 0).map_err(|error| error.to_string())
        }
        Err(text) => {
            print(&text)?;
            Err(text)
        }
    }
}

fn settings(arguments: &[String]) -> Result<Settings, String> {
    let mut dir = None;
    let mut cgroup = CgroupChoice::Auto;
    let mut logs_cap = 1 << 30;
    let mut idle_ms = guard::idle_default();
    let mut rest = arguments.iter();
    while let Some(name) = rest.next() {
        let value = rest.next().ok_or_else(|| format!("{name}: needs a value"))?;
        match name.as_str() {
            "--dir" => dir = Some(PathBuf::from(value)),
            "--cgroup" if value == "auto" => cgroup = CgroupChoice::Auto,
            "--cgroup" if value == "none" => cgroup = CgroupChoice::None,
            "--cgroup" => cgroup = CgroupChoice::Below(PathBuf::from(value)),
            "--logs-cap" => {
                logs_cap = value
                    .parse()
                    .map_err(|_| format!("--logs-cap: {value:?} is not a number of bytes"))?;
            }
            "--idle-ms" => {
                idle_ms =
                    value.parse().map_err(|_| format!("--idle-ms: {value:?} is not a number"))?;
            }
            _ => return Err(format!("unknown option {name}\n\n{USAGE}")),
        }
    }
    let dir = dir.filter(|dir| dir.is_absolute()).ok_or("--dir: needs an absolute path")?;
    Ok(Settings { dir, logs_cap, cgroup, idle_ms })
}

fn cat(paths: &[String]) -> Result<(), String> {
    for path in paths {
        let data = logs::reader::read_all_data(Path::new(path))
            .map_err(|error| format!("{path}: {error}"))?;
        std::io::stdout().write_all(&data).map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn print(text: &str) -> Result<(), String> {
    writeln!(std::io::stdout(), "{text}").map_err(|error| error.to_string())
}
