//! Where the cgroups of replicas are, beside and below those that systemd makes.

use std::fs;
use std::path::PathBuf;

use rustix::fs::{XattrFlags, setxattr};
use serde_json::{Value, json};

use crate::harness::{Guarded, PROGRAM, is_alive, kill, script, until};

/// The directory of the cgroup that all runs of a guard are in; none where it may not make one.
fn subtree(hello: &Value) -> Option<PathBuf> {
    hello["isolation"]["path"].as_str().map(PathBuf::from)
}

/// The cgroup of a unit, with the subgroup that `DelegateSubgroup=` has systemd make in it.
struct Unit {
    path: PathBuf,
    subgroup: PathBuf,
}

impl Unit {
    /// None where no cgroup can be made.
    fn new(name: &str) -> Option<Self> {
        let beside = subtree(&Guarded::start().connect().hello)?;
        let path = beside.with_file_name(format!("test-{name}-{}.service", std::process::id()));
        let subgroup = path.join("zlayer-guard");
        fs::create_dir_all(&subgroup).expect("a guard could make one, too");
        Some(Self { path, subgroup })
    }

    /// As `Delegate=yes` does.
    fn delegate(&self) {
        setxattr(&self.path, "user.delegate", b"1", XattrFlags::empty()).expect("it is marked");
    }
}

impl Drop for Unit {
    fn drop(&mut self) {
        until("the unit is empty", || fs::remove_dir(&self.subgroup).is_ok());
        until("nothing else is left in it", || fs::remove_dir(&self.path).is_ok());
    }
}

fn group_of(pid: &Value) -> String {
    fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("it runs")
}

#[test]
fn in_a_delegated_unit_the_subtree_is_a_sibling_of_the_guards_cgroup() {
    let Some(unit) = Unit::new("delegated") else { return };
    unit.delegate();
    let mut guarded = Guarded::in_group(&unit.subgroup);
    let mut client = guarded.connect();
    let path = subtree(&client.hello).expect("it has one");
    assert_eq!(path.parent(), Some(unit.path.as_path()));
    let read = |file: &str| fs::read_to_string(unit.path.join(file)).expect("it is there");
    for name in ["cpu", "memory"] {
        let is_in = |text: String| text.split_whitespace().any(|one| one == name);
        assert_eq!(is_in(read("cgroup.subtree_control")), is_in(read("cgroup.controllers")));
    }

    let started = client.start(script("web.1", 1, "exec sleep 1000"));
    let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
    assert!(group_of(&started["pid"]).contains(name));
    client.ask(json!({"do": "upgrade", "path": PROGRAM}));
    let mut client = guarded.connect();
    assert_eq!(subtree(&client.hello), Some(path.clone()));
    assert_eq!(client.state("web.1")["pid"], started["pid"]);

    // The next guard finds what a killed one left.
    kill(guarded.pid);
    until("the watching process is gone", || !is_alive(guarded.watcher));
    guarded.start_again(&[]);
    assert!(!path.exists());
    assert_eq!(
        subtree(&guarded.connect().hello).expect("it has one").parent(),
        Some(unit.path.as_path())
    );
}

#[test]
fn without_delegation_the_subtree_is_below_the_guards_cgroup() {
    let Some(unit) = Unit::new("plain") else { return };
    let guarded = Guarded::in_group(&unit.subgroup);
    let path = subtree(&guarded.connect().hello).expect("it has one");
    assert_eq!(path.parent(), Some(unit.subgroup.as_path()));
}
