//! Invokes crun to start processes in a container. The working directory is the bundle.

use std::io::{self, IsTerminal, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::{fs, process};

use rustix::fs::{FileType, fstat};
use serde_json::{Value, json};

use super::mount_points::MountPoints;
use super::terminal::{self, Terminal};
use super::{account, kernel, root};
use crate::policy::container::{Launch, Role};
use crate::policy::spec::User;
use crate::sys::deletion::delete_tree;
use crate::sys::paths::{Anchored, NotOpened};
use crate::sys::process::signal;
use crate::sys::start_report::NotStarted;

/// Fragments of crun's errors that are the program's fault, and would occur on any machine.
const PROGRAM_FAULT_FRAGMENTS: [&str; 5] =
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
    let confined = account::confined_user(&config, is_rootless)?;
    let anchored: Vec<bool> = mounts(&config).map(|mount| mount["pinned"].is_string()).collect();
    pin_mounts(&mut config, confined.as_ref())?;
    if let Some(user) = &confined {
        make_mount_points(&config, &anchored, user)?;
    }
    let init_namespace = |kind| json!({"type": kind, "path": format!("/proc/{init}/ns/{kind}")});
    let pids = if launch.container.init { init_namespace("pid") } else { json!({"type": "pid"}) };
    let mut namespaces = vec![json!({"type": "mount"}), json!({"type": "ipc"}), pids];
    if let Some(hostname) = config.pointer("/annotations/zlayer.hostname").cloned() {
        config["hostname"] = hostname;
        namespaces.push(json!({"type": "uts"}));
    }
    if is_rootless {
        // Map the program's user to the worker's account, so that the worker owns every file that
        // the program writes.
        let id = |key| config["process"]["user"][key].as_u64().unwrap_or(0) as u32;
        let uid = id("uid");
        let gid = id("gid");
        kernel::map_ids(&init.to_string(), (uid, gid), (0, 0))?;
        for (key, id) in [("uidMappings", uid), ("gidMappings", gid)] {
            config["linux"][key] = json!([{"containerID": id, "hostID": 0, "size": 1}]);
        }
        namespaces.push(init_namespace("user"));
    }
    config["linux"]["namespaces"] = namespaces.into();
    fs::write("config.json", config.to_string())?;
    // Create no keyring: keyrings have a per-user quota, and the seccomp filter denies the program
    // access to them anyway.
    let Some(user) = confined else {
        return start_process(
            launch,
            ".",
            crun(launch, ".", &["run", "--detach", "--no-new-keyring"])?,
        );
    };
    // crun enters the working directory as root, so that is checked before the program starts.
    let program = start_process(launch, ".", crun(launch, ".", &["create", "--no-new-keyring"])?)?;
    account::check_workdir(program.pid, &user)
        .map_err(|error| unusable_workdir(&config, &error))
        .and_then(|()| run_to_completion(launch, ".", crun(launch, ".", &["start"])?))
        .inspect_err(|_| signal(program.pid, libc::SIGKILL, false))?;
    Ok(program)
}

fn mounts(config: &Value) -> impl Iterator<Item = &Value> {
    config["mounts"].as_array().into_iter().flatten()
}

/// Create missing paths in the host's volumes before crun does. `anchored` tells for each mount
/// whether it is such a volume.
fn make_mount_points(config: &Value, anchored: &[bool], user: &User) -> Result<(), Failure> {
    let failure = |context: String, error: io::Error| match NotStarted::from_io(&context, &error) {
        NotStarted { detail, is_transient: true } => Failure::Machine(detail),
        NotStarted { detail, .. } => program_failure(detail),
    };
    let mut points = MountPoints::new(user);
    for (mount, &has_anchor) in mounts(config).zip(anchored) {
        let at = mount["destination"].as_str().unwrap_or_default();
        points
            .add(mount, has_anchor)
            .map_err(|error| failure(format!("mount point {at}"), error))?;
    }
    let workdir = workdir(config);
    points
        .make(workdir, true)
        .map(drop)
        .map_err(|error| failure(format!("working directory {workdir}"), error))
}

fn workdir(config: &Value) -> &str {
    config["process"]["cwd"].as_str().unwrap_or("/")
}

fn unusable_workdir(config: &Value, error: &io::Error) -> Failure {
    program_failure(format!("working directory {}: {error}", workdir(config)))
}

/// Return a failure that is the program's fault, and print the reason on standard error, as crun
/// does.
fn program_failure(reason: String) -> Failure {
    let _ = writeln!(io::stderr(), "{reason}");
    Failure::Program(reason)
}

/// Replace each mount source that a replica can change with a private bind mount, since crun would
/// follow symlinks to it.
fn pin_mounts(config: &mut Value, confined: Option<&User>) -> Result<(), Failure> {
    let mounts = config["mounts"].as_array_mut().into_iter().flatten();
    for (index, mount) in mounts.filter_map(Value::as_object_mut).enumerate() {
        let Some(pinned) = mount.remove("pinned") else { continue };
        let source = mount.get("source").and_then(Value::as_str).unwrap_or_default();
        let opened = match (Anchored::new(source, pinned.as_str().unwrap_or(source)), confined) {
            (Ok(path), Some(user)) => kernel::with_user_permissions(user, || path.open())?,
            (path, _) => path.and_then(Anchored::open),
        };
        let opened = opened.map_err(|error| match &error {
            NotOpened::Failed(_, cause)
                if confined.is_none() || cause.kind() != io::ErrorKind::PermissionDenied =>
            {
                Failure::Machine(error.to_string())
            }
            _ => program_failure(error.to_string()),
        })?;
        let target = root::pin(&opened, index)?;
        mount.insert("source".into(), target.to_string_lossy().into());
    }
    Ok(())
}

/// Start a further process in the container.
pub(super) fn exec(launch: &Launch, is_rootless: bool) -> Result<Program, Failure> {
    let folder = format!("exec-{}", process::id());
    let file = format!("{folder}/process.json");
    let mut config = config(launch)?;
    let mut command = crun(launch, &folder, &["exec", "--detach", "--process", &file])?;
    if let Some(user) = account::confined_user(&config, is_rootless)? {
        // Pass the directory by descriptor, since a symlink may replace it before crun enters it.
        let opened = account::open_workdir(workdir(&config), &user);
        kernel::pass_as_fd3(
            &mut command,
            opened.map_err(|error| unusable_workdir(&config, &error))?,
        );
        command.arg("--preserve-fds=1");
        config["process"]["cwd"] = "/proc/self/fd/3".into();
    }
    fs::create_dir_all(&folder)?;
    fs::write(&file, config["process"].to_string())?;
    let started = start_process(launch, &folder, command);
    let _ = delete_tree(Path::new(&folder));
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

/// Build the command line for a crun subcommand, whose files go into `folder`.
fn crun(launch: &Launch, folder: &str, subcommand: &[&str]) -> io::Result<process::Command> {
    let mut command = process::Command::new(&launch.container.runtime);
    command.arg("--root").arg(std::env::current_dir()?.join("state"));
    command.args(["--cgroup-manager=disabled", "--log-format=json", "--log"]);
    command.arg(format!("{folder}/log")).args(subcommand);
    Ok(command)
}

/// Run a crun command, and wait for it to exit.
fn run_to_completion(
    launch: &Launch,
    folder: &str,
    mut command: process::Command,
) -> Result<(), Failure> {
    let runtime = launch.container.runtime.display();
    let status = command.arg("replica").status();
    let status = status.map_err(|error| Failure::Machine(format!("{runtime}: {error}")))?;
    if status.success() {
        return Ok(());
    }
    let text = last_message(&format!("{folder}/log"));
    Err(failure(launch, text.unwrap_or_else(|| format!("crun has ended with {status}"))))
}

/// Run a crun command that creates a process in the container.
fn start_process(
    launch: &Launch,
    folder: &str,
    mut command: process::Command,
) -> Result<Program, Failure> {
    let [pid, socket] = ["pid", "console"].map(|name| format!("{folder}/{name}"));
    command.args(["--pid-file", &pid]);
    let console = io::stdin().is_terminal().then(|| UnixListener::bind(&socket)).transpose()?;
    if console.is_some() {
        command.args(["--console-socket", &socket]);
    }
    if launch.role == Role::Beside {
        protect_null_device(&mut command)?;
    }
    run_to_completion(launch, folder, command)?;
    Ok(Program {
        pid: fs::read_to_string(pid)?.trim().parse().map_err(io::Error::other)?,
        terminal: console.as_ref().map(Terminal::receive).transpose()?,
    })
}

/// Replace standard streams that are the host's `/dev/null` with pipes: `crun exec` before 1.24
/// changes the owner of its standard streams to the program's user.
fn protect_null_device(command: &mut process::Command) -> io::Result<()> {
    let is_null = |stream: BorrowedFd<'_>| {
        let kind = fstat(stream).map(|stat| FileType::from_raw_mode(stat.st_mode));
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
    if !PROGRAM_FAULT_FRAGMENTS.iter().any(|fragment| text.contains(fragment)) {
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
