//! The container of a replica, and what its launcher is asked to do.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A container, which is made anew for each run and each task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Container {
    /// The path of crun.
    pub(crate) runtime: PathBuf,
    /// The folder of one run. The launcher makes it, and the guard deletes it.
    pub(crate) folder: PathBuf,
    /// The text of an OCI configuration, without namespaces, and without the process's arguments
    /// and variables. The source of a mount with the key `pinned` is opened without following
    /// symlinks. If the key's value is a path, it is the source's anchor: the part below it is
    /// opened as the container's user. The annotation `zlayer.hostname` gives the container a host
    /// name of its own.
    pub(crate) config: String,
    /// The folders of the image's layers, the top one first. Without any, the root is empty.
    pub(crate) layers: Vec<PathBuf>,
    /// Where the changes to the image go, if they are to outlive the run.
    #[serde(default)]
    pub(crate) changes: Option<PathBuf>,
    /// Names of empty folders that are made in `folder`, for any user.
    #[serde(default)]
    pub(crate) scratch: Vec<String>,
    /// Process 1 is a fork of the launcher. If false, it is the program.
    #[serde(default = "yes")]
    pub(crate) init: bool,
    /// IP addresses by name. If not empty, the bundle gets a `hosts` file with these entries and
    /// the machine's.
    #[serde(default)]
    pub(crate) hosts: BTreeMap<String, String>,
    /// The path of its network namespace; none for the machine's network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) network: Option<PathBuf>,
}

const fn yes() -> bool {
    true
}

impl Container {
    /// Run the container's processes as another user. Only root gets all capabilities that the
    /// configuration allows.
    pub(crate) fn run_as(&mut self, uid: u32, gid: u32, groups: &[u32]) -> serde_json::Result<()> {
        let mut config: Value = serde_json::from_str(&self.config)?;
        let capabilities = if uid == 0 { "bounding" } else { "ambient" };
        let capabilities =
            config.pointer(&format!("/process/capabilities/{capabilities}")).cloned();
        let capabilities = capabilities.unwrap_or_else(|| json!([]));
        for (key, value) in [
            ("user/uid", json!(uid)),
            ("user/gid", json!(gid)),
            ("user/additionalGids", json!(groups)),
            ("capabilities/effective", capabilities.clone()),
            ("capabilities/permitted", capabilities),
        ] {
            let missing = || serde::de::Error::custom(format!("there is no process/{key}"));
            *config.pointer_mut(&format!("/process/{key}")).ok_or_else(missing)? = value;
        }
        self.config = config.to_string();
        Ok(())
    }

    /// Return the text of the container's `hosts` file. The machine's entries for the same names
    /// are omitted, since a resolver would use both.
    pub(crate) fn hosts_file(&self, machine_hosts: &str) -> String {
        let is_other =
            |name: &&str| !self.hosts.keys().any(|declared| declared.eq_ignore_ascii_case(name));
        let others = machine_hosts.lines().filter_map(|line| {
            let mut words = line.split('#').next()?.split_whitespace();
            let address = words.next()?;
            let names = words.filter(is_other).collect::<Vec<_>>();
            (!names.is_empty()).then(|| format!("{address} {}\n", names.join(" ")))
        });
        others.chain(self.hosts.iter().map(|(name, ip)| format!("{ip} {name}\n"))).collect()
    }

    /// Return the link that appears once the program runs. Its target is the launcher's pid.
    pub(crate) fn started_link(&self) -> PathBuf {
        self.folder.join("started")
    }

    /// Return the file that says why the program can't be started.
    pub(crate) fn failure_file(&self) -> PathBuf {
        self.folder.join("failure")
    }
}

/// The role of a process in its container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Role {
    /// The main process of a replica: the container is made for it.
    Main,
    /// A probe or a caller's command, in the container of a main process.
    Beside,
    /// A main process without a guard: the launcher ends the container with it, and deletes the
    /// folder.
    Alone,
}

/// The input of a launcher. The program's variables are passed here, and not in the launcher's
/// environment, because the launcher runs outside the container, possibly as root.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Launch {
    pub(crate) container: Container,
    pub(crate) role: Role,
    pub(crate) argv: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    /// The name to show for the program in errors, if not its real name.
    #[serde(default)]
    pub(crate) written: Option<String>,
    /// The descriptor on which the launcher reports the start's progress to the guard.
    #[serde(default)]
    pub(crate) report: Option<i32>,
}

/// The process names of a launcher, and of the first process of its container.
pub(crate) const LAUNCHER_NAME: &str = "zlayer-launcher";
pub(crate) const INIT_NAME: &str = "zlayer-init";

/// The signal on which the launcher of a probe kills it.
pub(crate) const CANCEL_SIGNAL: i32 = libc::SIGXCPU;
