//! Describes a rollback in words: its target version, and how that differs.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::service::{Intent, Rollback, ServiceRecord, Spec};

/// Maximum number of keys that a note names, so that it fits in a line or two.
const KEYS_MAX: usize = 8;

/// Describe a rollback to the version `to`, or to the default version. `service` is the record
/// before the rollback.
pub(super) fn describe(service: &ServiceRecord, to: Option<u64>) -> String {
    let target = service.rollout.target();
    let rollback = service.rollback();
    let Some(to) = to.or(rollback.version()) else {
        if rollback == Rollback::MadeAlready {
            return service.repeated_rollback();
        }
        return format!(
            "nothing changes: version {target} came from a restart or a changed secret, and no \
             version with other settings is known to have run; choose one with `--to`: {} lists them",
            Advice::new(AdviceVerb::ServiceInspect, &service.name)
        );
    };
    let mut parts = Vec::new();
    match service.waiting.as_deref() {
        Some(waiting) if waiting.version == to => {
            let reason = waiting.needs.reason().unwrap_or_default();
            parts.push(format!("version {to} starts although its needs are not met ({reason})"));
        }
        Some(waiting) => {
            parts.push(format!("version {}, which has not started, is dropped", waiting.version));
        }
        None => {}
    }
    if to != target {
        parts.push(describe_move(service, target, to));
    } else if !service.waits_to_begin() {
        parts.push(format!("it stays at version {to}"));
    }
    if service.intent == Intent::Stop {
        parts.push("it remains stopped".to_owned());
    }
    parts.join("; ")
}

fn describe_move(service: &ServiceRecord, from: u64, to: u64) -> String {
    let (Ok(old), Some(new)) = (service.spec(from), service.versions.get(&to)) else {
        return String::new();
    };
    let is_proven = service.proven_versions().contains(&to);
    let verb = if is_proven || to < from { "returning" } else { "going forward" };
    let message = new.note.as_ref().map(|note| &note.message).filter(|text| !text.is_empty());
    let message = message.map_or_default(|text| format!(" ({text})"));
    let start = format!("{verb} from version {from} to version {to}{message}");
    let keys = differing_keys(old, &new.spec);
    if keys.is_empty() {
        let further = service.earlier_version().map(|earlier| {
            format!("; `--to {earlier}` returns to the last version with other settings")
        });
        return format!(
            "{start}, which has the same settings: only a restart or a changed secret lies between them{}",
            further.unwrap_or_default()
        );
    }
    let named = keys.iter().take(KEYS_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    let more = if keys.len() > KEYS_MAX { " and more" } else { "" };
    // A version that is still pinned to its secrets keeps their old values.
    let gets_current = new.secrets.is_empty() && new.spec.secret_uses().next().is_some();
    let secrets = if gets_current { "; it gets the current values of its secrets" } else { "" };
    format!("{start}, which differs in {named}{more}{secrets}")
}

/// Return the keys of the service file in which two declarations differ.
fn differing_keys(old: &Spec, new: &Spec) -> BTreeSet<String> {
    let (old, new) = (settings(old), settings(new));
    let differing = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
    differing.map(|(key, inner)| file_key(key, inner)).collect()
}

/// Return the values of a declaration by their key and, within a mapping, their inner key.
fn settings(spec: &Spec) -> BTreeMap<(String, String), Value> {
    let Ok(Value::Object(keys)) = serde_json::to_value(spec) else { return BTreeMap::new() };
    let mut all = BTreeMap::new();
    // The leader sets these keys, and no file has them.
    let is_declared = |key: &str| !matches!(key, "reachable_route" | "strict");
    for (key, value) in keys.into_iter().filter(|(key, _)| is_declared(key)) {
        if let Value::Object(inner) = value {
            all.extend(inner.into_iter().map(|(name, value)| ((key.clone(), name), value)));
        } else {
            all.insert((key, String::new()), value);
        }
    }
    all
}

fn file_key(key: &str, inner: &str) -> String {
    let name = match (key, inner) {
        ("env" | "env_from_secret" | "files" | "volumes", _) => return format!("{key}.{inner}"),
        ("run", "") | ("place", "attached") => "attached",
        ("run", _) | ("place", "ports") => inner,
        ("place", "cpu_millicores" | "memory_bytes" | "devices") => "resources",
        ("place", "selector") => "select",
        ("files_at" | "files_mode", _) => return format!("files.{inner}"),
        ("stop_signal", _) => "stop",
        ("exact_requirements", _) => "requirements",
        _ => key,
    };
    name.to_owned()
}
