//! A guard of one test, a daemon's side of its socket, and looks at processes.

use std::collections::VecDeque;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The program under test.
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_zlayer-guard");

/// The end of every wait: nothing is measured with it, it only keeps a test from hanging.
const HANG: Duration = Duration::from_secs(60);

/// A guard in a directory of its own.
pub(crate) struct Guarded {
    pub(crate) dir: TempDir,
    pub(crate) pid: i32,
    pub(crate) watcher: i32,
    /// The directory of the cgroup that it is started in; none for the test's own.
    group: Option<PathBuf>,
}

impl Guarded {
    /// With a cgroup where there is one.
    pub(crate) fn start() -> Self {
        Self::with(&[])
    }

    /// Without a cgroup.
    pub(crate) fn without_cgroup() -> Self {
        Self::with(&["--cgroup", "none"])
    }

    pub(crate) fn with(options: &[&str]) -> Self {
        Self::started(None, options)
    }

    /// In the cgroup with this directory.
    pub(crate) fn in_group(group: &Path) -> Self {
        Self::started(Some(group.to_owned()), &[])
    }

    fn started(group: Option<PathBuf>, options: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut guarded = Self { dir, pid: 0, watcher: 0, group };
        guarded.start_again(options);
        guarded
    }

    /// Starts a guard in the same directory.
    pub(crate) fn start_again(&mut self, options: &[&str]) {
        let mut command = Command::new(PROGRAM);
        if let Some(group) = &self.group {
            command = Command::new("/bin/sh");
            command.args(["-c", "echo $$ > \"$0/cgroup.procs\" && exec \"$@\""]);
            command.arg(group).arg(PROGRAM);
        }
        let output = command
            .args(["start", "--dir"])
            .arg(self.dir.path())
            .args(options)
            .stdin(Stdio::null())
            .output()
            .expect("the program starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let client = self.connect();
        self.pid = client.hello["pid"].as_i64().expect("a pid") as i32;
        self.watcher = parent(self.pid).expect("it has a parent");
    }

    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.dir.path())
    }

    pub(crate) fn own_log(&self) -> String {
        fs::read_to_string(self.dir.path().join("guard.log")).unwrap_or_default()
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        kill(self.pid);
        // The watching process ends what is left, and then itself.
        until("the watching process is gone", || !is_alive(self.watcher));
    }
}

/// A daemon's connection.
pub(crate) struct Client {
    stream: UnixStream,
    next: u64,
    pub(crate) hello: Value,
    pub(crate) events: VecDeque<Value>,
}

impl Client {
    pub(crate) fn connect(dir: &Path) -> Self {
        let mut client = Self::raw(dir);
        client.hello = client.ask(json!({"do": "hello", "min_version": 1, "max_version": 1}));
        client
    }

    /// As [`Client::connect`]; none if the guard closes the connection, before or after the greeting is written.
    pub(crate) fn try_connect(dir: &Path) -> Option<Self> {
        let mut client = Self::raw(dir);
        let hello = client.frames(1, &json!({"do": "hello", "min_version": 1, "max_version": 1}));
        client.stream.write_all(&hello).ok()?;
        client.hello = client.frame()?.0["ok"].take();
        assert!(client.hello.is_object(), "the greeting was refused");
        Some(client)
    }

    /// Without the greeting.
    pub(crate) fn raw(dir: &Path) -> Self {
        let stream = UnixStream::connect(dir.join("guard.sock")).expect("the guard listens");
        stream.set_read_timeout(Some(HANG)).expect("it can be set");
        stream.set_write_timeout(Some(HANG)).expect("it can be set");
        Self { stream, next: 0, hello: Value::Null, events: VecDeque::new() }
    }

    pub(crate) fn send(&mut self, request: Value) -> u64 {
        self.send_times(1, &request);
        self.next
    }

    /// The same request many times, in one write: each write costs the socket's buffer far more than its bytes, so that
    /// many small ones block as soon as the guard stops reading.
    pub(crate) fn send_times(&mut self, times: usize, request: &Value) {
        let frames = self.frames(times, request);
        self.send_bytes(&frames);
    }

    fn frames(&mut self, times: usize, request: &Value) -> Vec<u8> {
        let mut frames = Vec::new();
        for _ in 0..times {
            self.next += 1;
            let mut request = request.clone();
            request["id"] = self.next.into();
            let text = serde_json::to_vec(&request).expect("it is JSON");
            frames.extend((text.len() as u32 + 4).to_be_bytes());
            frames.extend((text.len() as u32).to_be_bytes());
            frames.extend(text);
        }
        frames
    }

    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the guard reads");
    }

    /// One frame; none when the guard closed the connection.
    pub(crate) fn frame(&mut self) -> Option<(Value, Vec<u8>)> {
        let mut head = [0; 8];
        if let Err(error) = self.stream.read_exact(&mut head) {
            assert_ne!(error.kind(), ErrorKind::WouldBlock, "the guard neither answers nor closes");
            return None;
        }
        let length =
            |at: usize| u32::from_be_bytes(head[at..at + 4].try_into().expect("4 bytes")) as usize;
        let mut rest = vec![0; length(0) - 4];
        self.stream.read_exact(&mut rest).expect("the frame is whole");
        let bytes = rest.split_off(length(4));
        Some((serde_json::from_slice(&rest).expect("it is JSON"), bytes))
    }

    /// The answer to a request; events meanwhile are put by.
    pub(crate) fn answer(&mut self, id: u64) -> (Result<Value, Value>, Vec<u8>) {
        loop {
            let (message, bytes) = self.frame().expect("the guard is there");
            if message.get("event").is_some() {
                self.events.push_back(message);
            } else {
                assert_eq!(message["id"], id);
                let result = match message.get("error") {
                    Some(error) => Err(error.clone()),
                    None => Ok(message["ok"].clone()),
                };
                return (result, bytes);
            }
        }
    }

    pub(crate) fn ask(&mut self, request: Value) -> Value {
        let id = self.send(request.clone());
        self.answer(id).0.unwrap_or_else(|error| panic!("{request}: {error}"))
    }

    /// The code of the refusal of a request.
    pub(crate) fn refused(&mut self, request: Value) -> String {
        let id = self.send(request.clone());
        match self.answer(id).0 {
            Ok(answer) => panic!("{request} was not refused: {answer}"),
            Err(error) => {
                assert!(!error["message"].as_str().expect("a text").is_empty());
                error["code"].as_str().expect("a code").to_owned()
            }
        }
    }

    pub(crate) fn start(&mut self, spec: Value) -> Value {
        self.ask(json!({"do": "start", "spec": spec}))
    }

    pub(crate) fn stop(&mut self, replica: &str, fence: u64) -> Value {
        self.ask(json!({"do": "stop", "replica": replica, "fence": fence}));
        self.until(replica, |state| state["phase"] == "ended")
    }

    pub(crate) fn state(&mut self, replica: &str) -> Value {
        let all = self.ask(json!({"do": "list"}));
        let found = all.as_array().expect("a list").iter().find(|one| one["replica"] == replica);
        found.unwrap_or_else(|| panic!("no {replica} in {all}")).clone()
    }

    /// The state of a replica as soon as it is as wanted.
    pub(crate) fn until(&mut self, replica: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            let state = self.state(replica);
            if wanted(&state) {
                return state;
            }
            assert!(start.elapsed() < HANG, "{replica} stays {state}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// The whole log of a replica: output, and the guard's own lines apart.
    pub(crate) fn log(&mut self, replica: &str) -> (Vec<u8>, String) {
        let (mut cursor, mut output, mut own) = (0, Vec::new(), Vec::new());
        loop {
            let id = self.send(json!({"do": "logs", "replica": replica, "cursor": cursor}));
            let (head, data) = self.answer(id);
            let head = head.expect("the log is there");
            let records = head["records"].as_array().expect("a list");
            if records.is_empty() {
                return (output, String::from_utf8(own).expect("its own lines are text"));
            }
            let mut at = 0;
            for record in records {
                let length = record[2].as_u64().expect("a length") as usize;
                let part = &data[at..at + length];
                if record[1] == "guard" {
                    own.extend(part);
                } else {
                    output.extend(part);
                }
                at += length;
            }
            cursor = head["next"].as_u64().expect("a cursor");
        }
    }

    pub(crate) fn log_text(&mut self, replica: &str) -> String {
        String::from_utf8_lossy(&self.log(replica).0).into_owned()
    }

    /// Waits until a replica has written exactly this.
    pub(crate) fn until_output(&mut self, replica: &str, wanted: &str) {
        let start = Instant::now();
        while self.log_text(replica) != wanted {
            assert!(start.elapsed() < HANG, "no {wanted:?} from {}", self.state(replica));
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// A replica that runs a shell script. Its policies are short, so that tests are.
pub(crate) fn script(replica: &str, fence: u64, text: &str) -> Value {
    json!({
        "replica": replica, "fence": fence, "argv": ["/bin/sh", "-c", text],
        "restart": {"on": "never"}, "stop": {"timeout_ms": 300},
    })
}

/// `spec` with more fields.
pub(crate) fn with(mut spec: Value, more: Value) -> Value {
    for (key, value) in more.as_object().expect("fields") {
        spec[key] = value.clone();
    }
    spec
}

pub(crate) fn until(what: &str, mut done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !done() {
        assert!(start.elapsed() < HANG, "never happened: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The pid that a replica wrote into a file.
pub(crate) fn pid_in(path: &Path) -> i32 {
    until(&format!("{} is written", path.display()), || {
        fs::read_to_string(path).is_ok_and(|text| text.ends_with('\n'))
    });
    fs::read_to_string(path).expect("it is there").trim().parse().expect("a pid")
}

pub(crate) fn stat(pid: i32) -> Option<(char, i32)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat[stat.rfind(')')? + 1..].split_ascii_whitespace();
    Some((fields.next()?.chars().next()?, fields.next()?.parse().ok()?))
}

/// Whether it runs: one that ended and was not waited for does not.
pub(crate) fn is_alive(pid: i32) -> bool {
    stat(pid).is_some_and(|(state, _)| state != 'Z' && state != 'X')
}

pub(crate) fn parent(pid: i32) -> Option<i32> {
    stat(pid).map(|(_, parent)| parent)
}

pub(crate) fn kill(pid: i32) {
    signal(pid, Signal::KILL);
}

pub(crate) fn signal(pid: i32, signal: Signal) {
    assert!(pid > 1, "no test may signal {pid}");
    let _ = kill_process(Pid::from_raw(pid).expect("a pid"), signal);
}

pub(crate) fn boot_ms() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    now.tv_sec as u64 * 1_000 + now.tv_nsec as u64 / 1_000_000
}

/// A file in the guard's directory for replicas to write to.
pub(crate) fn file(guarded: &Guarded, name: &str) -> PathBuf {
    guarded.dir.path().join(name)
}

/// The processes with this text in their command line.
pub(crate) fn running(text: &str) -> Vec<i32> {
    let entries = fs::read_dir("/proc").expect("it is there");
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok())
        .filter(|&pid| {
            let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            String::from_utf8_lossy(&line).contains(text) && is_alive(pid)
        })
        .collect()
}

/// The lines that `line 0`, `line 1` and so on make.
pub(crate) fn numbered_lines(count: u32) -> String {
    (0..count).fold(String::new(), |text, number| text + "line " + &number.to_string() + "\n")
}

/// A port that nobody listens on, outside of the range from which the kernel takes those of connections.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let own = 11_000 + (std::process::id() % 500) as u16 * 20;
    loop {
        let port = own + NEXT.fetch_add(1, Ordering::Relaxed);
        if !is_in_use(port) {
            return port;
        }
    }
}

/// Asks the kernel's tables. A socket that was bound to find out would live on in a child that another test is starting just then.
fn is_in_use(port: u16) -> bool {
    let ending = format!(":{port:04X}");
    ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().any(|path| {
        let table = fs::read_to_string(path).unwrap_or_default();
        let mut addresses = table.lines().filter_map(|line| line.split_whitespace().nth(1));
        addresses.any(|local| local.ends_with(&ending))
    })
}
