//! The settings of a project.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;
use crate::names::labels::{NAME_RULE, is_name};
use crate::names::qualified::{DEFAULT, PROJECT_RULE, is_project_name};
use crate::selector::Selector;

/// Level from which each project has a uid, and may be trusted.
pub(crate) const PROJECT_UIDS_LEVEL: FeatureLevel = 10;

/// Highest weight.
const WEIGHT_MAX: u32 = 1_000;

/// Maximum number of allowed paths, and of kinds of devices in a quota.
const ITEMS_MAX: usize = 32;

/// Maximum size in bytes of an allowed path.
const PATH_BYTES_MAX: usize = 1_024;

/// The settings of a project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct ProjectRecord {
    /// Name of the project.
    pub name: String,
    /// Account that the project's programs run as; none for the project's uid.
    pub user: Option<String>,
    /// Maximum resources that the project's replicas and tasks may reserve at a time.
    pub quota: Quota,
    /// The project's share of a busy cluster, relative to other projects.
    pub weight: u32,
    /// Highest priority of the project's jobs; none for no limit.
    pub max_priority: Option<i32>,
    /// Host directories that the project may use, including everything below them.
    pub allow_paths: Vec<String>,
    /// The nodes that the project may use.
    pub select: Selector,
    /// Whether the project's programs must run in a sandbox or a container.
    pub sandbox: bool,
    /// Maximum and default `timeout` of the project's jobs, milliseconds; absent for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_time_ms: Option<u64>,
    /// Resources that a task or replica reserves unless its declaration sets them.
    #[serde(default, skip_serializing_if = "is_unset")]
    pub defaults: Defaults,
    /// Maximum resources that each owner in the project may reserve at a time.
    #[serde(default, skip_serializing_if = "is_unset")]
    pub owner_quota: Quota,
    /// Whether the project may run only jobs. Services come before all jobs in the queue.
    #[serde(default, skip_serializing_if = "is_unset")]
    pub no_services: bool,
    /// Whether the project's jobs get `limit: hard`. This field and the next require feature level
    /// 7.
    #[serde(default, skip_serializing_if = "is_unset")]
    pub hard_limits: bool,
    /// Whether the project's jobs get `preemptible: true`, unless they are interactive.
    #[serde(default, skip_serializing_if = "is_unset")]
    pub preemptible: bool,
    /// Whether a worker that can't switch accounts runs the project's programs under its own.
    /// Requires feature level 10.
    #[serde(default, skip_serializing_if = "is_unset")]
    pub trusted: bool,
}

fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// What a task or replica reserves by default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ProjectDefaults"))]
#[serde(deny_unknown_fields)]
pub struct Defaults {
    /// Thousandths of a core.
    pub cpu_millicores: Option<u32>,
    /// Bytes of memory.
    pub memory_bytes: Option<u64>,
}

/// Maximum resources that a project may reserve at a time. A resource that is not listed has no
/// limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Quota {
    /// Thousandths of a core.
    pub cpu_millicores: Option<u64>,
    /// Bytes of memory.
    pub memory_bytes: Option<u64>,
    /// Thousandths of a device, by kind.
    pub devices: BTreeMap<String, u64>,
}

/// A project in the control state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredProject {
    pub(crate) settings: ProjectRecord,
    /// Index of the command that last changed the settings.
    pub(crate) revision: u64,
    /// Hashes of the project's latest uploads, oldest first.
    pub(crate) uploads: Vec<String>,
    /// The uid that the project's programs run as; none below feature level 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) uid: Option<u32>,
}

impl ProjectRecord {
    /// Create a project without limits.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            user: None,
            quota: Quota::default(),
            weight: 1,
            max_priority: None,
            allow_paths: Vec::new(),
            select: Selector::default(),
            sandbox: false,
            max_time_ms: None,
            defaults: Defaults::default(),
            owner_quota: Quota::default(),
            no_services: false,
            hard_limits: false,
            preemptible: false,
            trusted: false,
        }
    }

    /// Whether the project may use this host path. Only the text is compared: links are not
    /// resolved.
    pub fn allows_path(&self, path: &str) -> bool {
        let is_below = |allowed: &String| {
            let rest = path.strip_prefix(allowed.trim_end_matches('/'));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.name == DEFAULT || is_plain_path(path) && self.allow_paths.iter().any(is_below)
    }

    /// Check the settings.
    ///
    /// # Errors
    /// The first field that is wrong, and why.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        let paths = &self.allow_paths;
        let quotas = [("quota", &self.quota), ("owner_quota", &self.owner_quota)];
        let has_bad_kinds = |(_, Quota { devices, .. }): &&(&str, &Quota)| {
            devices.len() > ITEMS_MAX || !devices.keys().all(|kind| is_name(kind))
        };
        let is_below_defaults = |(_, quota): &&(&str, &Quota)| {
            let Defaults { cpu_millicores: cpu, memory_bytes: memory } = self.defaults;
            // A quota of zero deliberately closes a project.
            let is_below = |limit: u64, default| limit > 0 && Some(limit) < default;
            quota.cpu_millicores.is_some_and(|limit| is_below(limit, cpu.map(u64::from)))
                || quota.memory_bytes.is_some_and(|limit| is_below(limit, memory))
        };
        Err(if !is_project_name(&self.name) {
            ("name", PROJECT_RULE.into())
        } else if self.name == DEFAULT {
            ("name", "the project default always exists, and has no settings".into())
        } else if matches!(self.name.as_str(), "elect" | "session") {
            // Locks under these prefixes are the elections and sessions of all other projects.
            ("name", format!("{} is reserved: choose another name", self.name))
        } else if self.user.as_ref().is_some_and(|user| !is_name(user)) {
            ("user", NAME_RULE.into())
        } else if !(1..=WEIGHT_MAX).contains(&self.weight) {
            ("weight", format!("expected 1 to {WEIGHT_MAX}, got {}", self.weight))
        } else if let Some((field, _)) = quotas.iter().find(has_bad_kinds) {
            (field, format!("at most {ITEMS_MAX} kinds of devices, each {NAME_RULE}"))
        } else if let Some((field, _)) = quotas.iter().find(is_below_defaults) {
            (
                "defaults",
                format!("they are more than the {field} allows: lower them, or raise that"),
            )
        } else if self.max_time_ms == Some(0) {
            ("max_time_ms", "at least 1; leave it out for no limit".into())
        } else if paths.len() > ITEMS_MAX || !paths.iter().all(|path| is_plain_path(path)) {
            let rule = format!("absolute paths without '..', of up to {PATH_BYTES_MAX} bytes");
            ("allow_paths", format!("expected at most {ITEMS_MAX} {rule}"))
        } else {
            return Ok(());
        })
    }
}

fn is_plain_path(path: &str) -> bool {
    path.starts_with('/')
        && path.len() <= PATH_BYTES_MAX
        && !path.contains(char::is_control)
        && path.split('/').all(|part| part != "..")
}
