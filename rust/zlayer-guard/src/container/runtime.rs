//! The calls of crun, from within the bundle.

use std::io::{self, IsTerminal, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::{fs, process};

use rustix::fs::{FileType, fstat};
use serde_json::{Value, json};

use super::terminal::{self, Terminal};
use super::{kernel, root};
use crate::policy::container::{Launch, Role};
use crate::sys::paths::{self, NotOpened};

/// Words of crun's errors that would be the same on any machine.
const OF_THE_PROGRAM: [&str; 5] =
    ["executable", "not a regular file", "chdir", "Not a directory", "Read-only file system"];

/// Why a program was not started.
pub(super) enum Failure {
    Program(String),
    Machine(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Machine(error.to_string())
    }
}

/// A program in a container. It is a child of this process.
pub(super) struct Program {
    pub(super) pid: i32,
    pub(super) terminal: Option<Terminal>,
}

/// Make the container in the namespaces of the process `init`, and start its main process.
pub(super) fn run(launch: &Launch, init: i32, is_rootless: bool) -> Result<Program, Failure> {
    let mut config = config(launch)?;
    pin_mounts(&mut config)?;
    let of_init = |kind| json!({"type": kind, "path": format!("/proc/{init}/ns/{kind}")});
    let pids = if launch.container.init { of_init("pid") } else { json!({"type": "pid"}) };
    let mut namespaces = vec![json!({"type": "mount"}), json!({"type": "ipc"}), pids];
    if is_rootless {
        // The worker's account is the program's user, so all that it writes is the worker's.
        let id = |key| config["process"]["user"][key].as_u64().unwrap_or(0) as u32;
        let (uid, gid) = (id("uid"), id("gid"));
        kernel::map_ids(&init.to_string(), (uid, gid), (0, 0))?;
        for (key, id) in [("uidMappings", uid), ("gidMappings", gid)] {
            config["linux"][key] = json!([{"containerID": id, "hostID": 0, "size": 1}]);
        }
        namespaces.push(of_init("user"));
    }
    config["linux"]["namespaces"] = namespaces.into();
    fs::write("config.json", config.to_string())?;
    // Keyrings have a quota for each user; the filter of system calls keeps the program from them.
    call(launch, ".", &["run", "--no-new-keyring"])
}

/// Put a mount of its own in place of each source that a replica can change, since crun would follow links to it.
fn pin_mounts(config: &mut Value) -> Result<(), Failure> {
    let mounts = config["mounts"].as_array_mut().into_iter().flatten();
    for (index, mount) in mounts.filter_map(Value::as_object_mut).enumerate() {
        if mount.remove("pinned").is_none() {
            continue;
        }
        let source = mount.get("source").and_then(Value::as_str).unwrap_or_default();
        let opened = match paths::open(Path::new(source)) {
            Ok(opened) => opened,
            Err(link @ NotOpened::Link(_)) => {
                let _ = writeln!(io::stderr(), "{link}");
                return Err(Failure::Program(link.to_string()));
            }
            Err(error) => return Err(Failure::Machine(error.to_string())),
        };
        let place = root::pin(&opened, index)?;
        mount.insert("source".into(), place.to_string_lossy().into());
    }
    Ok(())
}

/// Start a further process in the container.
pub(super) fn exec(launch: &Launch) -> Result<Program, Failure> {
    let folder = format!("exec-{}", process::id());
    let file = format!("{folder}/process.json");
    fs::create_dir_all(&folder)?;
    fs::write(&file, config(launch)?["process"].to_string())?;
    let started = call(launch, &folder, &["exec", "--process", &file]);
    let _ = fs::remove_dir_all(folder);
    started
}

fn config(launch: &Launch) -> io::Result<Value> {
    let mut config: Value = serde_json::from_str(&launch.container.config)?;
    let process = &mut config["process"];
    process["args"] = json!(launch.argv);
    process["env"] = launch.env.iter().map(|(name, value)| format!("{name}={value}")).collect();
    if io::stdin().is_terminal() {
        let size = terminal::size();
        process["terminal"] = true.into();
        process["consoleSize"] = json!({"height": size.ws_row, "width": size.ws_col});
    }
    Ok(config)
}

/// Run a verb of crun, whose files go into `folder`.
fn call(launch: &Launch, folder: &str, verb: &[&str]) -> Result<Program, Failure> {
    let [log, pid, socket] = ["log", "pid", "console"].map(|name| format!("{folder}/{name}"));
    let runtime = &launch.container.runtime;
    let mut command = process::Command::new(runtime);
    command.arg("--root").arg(std::env::current_dir()?.join("state"));
    command.args(["--cgroup-manager=disabled", "--log-format=json", "--log", &log]);
    command.args(verb).args(["--detach", "--pid-file", &pid]);
    let console = io::stdin().is_terminal().then(|| UnixListener::bind(&socket)).transpose()?;
    if console.is_some() {
        command.args(["--console-socket", &socket]);
    }
    if launch.role == Role::Beside {
        keep_null_device(&mut command)?;
    }
    let status = command.arg("replica").status();
    let status =
        status.map_err(|error| Failure::Machine(format!("{}: {error}", runtime.display())))?;
    if !status.success() {
        let text = last_message(&log).unwrap_or_else(|| format!("crun has ended with {status}"));
        return Err(failure(launch, text));
    }
    Ok(Program {
        pid: fs::read_to_string(pid)?.trim().parse().map_err(io::Error::other)?,
        terminal: console.as_ref().map(Terminal::receive).transpose()?,
    })
}

/// Put pipes in place of the host's `/dev/null`: `crun exec` before 1.24 gives its standard streams to the program's user.
fn keep_null_device(command: &mut process::Command) -> io::Result<()> {
    let is_null = |stream: BorrowedFd<'_>| {
        let kind = fstat(stream).map(|found| FileType::from_raw_mode(found.st_mode));
        kind == Ok(FileType::CharacterDevice) && !stream.is_terminal()
    };
    let sink = || -> io::Result<io::PipeWriter> {
        let (mut reader, writer) = io::pipe()?;
        std::thread::Builder::new().spawn(move || io::copy(&mut reader, &mut io::sink()))?;
        Ok(writer)
    };
    if is_null(io::stdin().as_fd()) {
        command.stdin(io::pipe()?.0);
    }
    if is_null(io::stdout().as_fd()) {
        command.stdout(sink()?);
    }
    if is_null(io::stderr().as_fd()) {
        command.stderr(sink()?);
    }
    Ok(())
}

fn last_message(log: &str) -> Option<String> {
    let line: Value = serde_json::from_str(fs::read_to_string(log).ok()?.lines().last()?).ok()?;
    line["msg"].as_str().map(str::to_owned)
}

fn failure(launch: &Launch, text: String) -> Failure {
    if !OF_THE_PROGRAM.iter().any(|words| text.contains(words)) {
        return Failure::Machine(text);
    }
    let name = launch.written.as_ref().or(launch.argv.first()).map_or("", String::as_str);
    let place = if launch.container.layers.is_empty() { "sandbox" } else { "image" };
    Failure::Program(if text.contains("not found") {
        format!("{name}: the {place} has no such program")
    } else if text.contains("executable") {
        format!("{name}: it is not an executable file in the {place}")
    } else {
        format!("in the {place}: {text}")
    })
}
