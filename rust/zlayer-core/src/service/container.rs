//! The keys that only an image or a sandbox can honour: `init`, `mounts`, the `at` of a file, and
//! the `seed` of a volume.

use std::collections::BTreeSet;
use std::path::Path;

use super::error::{ServiceError, invalid};
use super::spec::Spec;
use super::volumes::{PATH_MAX, is_plain_path};

/// Maximum number of a declaration's `mounts`.
const MOUNTS_MAX: usize = 32;

impl Spec {
    pub(super) fn check_container(&self) -> Result<(), ServiceError> {
        if !self.init && self.image.is_none() {
            return invalid("init", "only the program of an image can be process 1: leave it out");
        }
        for (name, volume) in self.volumes.iter().filter(|(_, volume)| volume.seed) {
            if self.image.is_none() || volume.host.is_some() || volume.at.is_none() {
                let reason =
                    "it fills a named volume from an image: it needs image and at, and no host";
                return invalid(&format!("volumes.{name}.seed"), reason);
            }
        }
        let volumes = self.volumes.values().filter_map(|volume| volume.at.as_deref());
        let mut mount_points: BTreeSet<&Path> = volumes.map(Path::new).collect();
        self.check_mounts(&mut mount_points)?;
        for (name, path) in &self.files_at {
            if !self.files.contains_key(name) {
                return invalid("files_at", format!("{name:.80?} is not among its files"));
            }
            let field = format!("files.{name}.at");
            if !self.is_contained() {
                return invalid(
                    &field,
                    "only an image or a sandbox can have a file at another path",
                );
            }
            if !is_plain_path(path) || path.ends_with('/') {
                let reason = format!(
                    "the absolute path of a file, of at most {PATH_MAX} bytes, without '.' and '..'"
                );
                return invalid(&field, reason);
            }
            // A file may be inside a volume, but nothing can be inside a file.
            let mut files = self.files_at.iter().filter(|(other, _)| *other < name);
            if mount_points.iter().any(|other| other.starts_with(path))
                || files.any(|(_, other)| Path::new(path).starts_with(other))
            {
                return invalid(&field, format!("{path} collides with another file or a volume"));
            }
            mount_points.insert(Path::new(path));
        }
        Ok(())
    }

    /// Check `mounts`, and add their paths to `mount_points`.
    fn check_mounts<'a>(
        &'a self,
        mount_points: &mut BTreeSet<&'a Path>,
    ) -> Result<(), ServiceError> {
        if self.mounts.len() > MOUNTS_MAX {
            return invalid("mounts", format!("at most {MOUNTS_MAX}, got {}", self.mounts.len()));
        }
        for (at, mount) in &self.mounts {
            if !self.is_contained() || self.artifact.is_none() {
                return invalid("mounts", "they need an artifact, and an image or a sandbox");
            }
            let is_relative = !mount.path.starts_with('/');
            let are_plain = is_plain_path(at) && is_plain_path(&format!("/{}", mount.path));
            if !is_relative || !are_plain || at.ends_with('/') {
                let reason = format!(
                    "an absolute path in the container for a relative one in the artifact, each of at most {PATH_MAX} bytes, without '.' and '..'"
                );
                return invalid("mounts", reason);
            }
            if !mount_points.insert(Path::new(at)) {
                return invalid("mounts", format!("{at} collides with another mount or a volume"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // A failed unwrap is a failed test.
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Return the field that is rejected in a spec with an image and these keys.
    fn refused(keys: &Value) -> Option<String> {
        let reference = format!("redis@sha256:{}", "ab".repeat(32));
        let mut spec = json!({
            "run": {"exec": ["serve"]},
            "image": {"reference": reference, "digests": {}, "secret": null, "keeps_entrypoint": true},
            "files": {"a": {"secret": "a"}, "b": {"secret": "b"}},
            "volumes": {"data": {"at": "/var/data"}},
        });
        spec.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        match serde_json::from_value::<Spec>(spec).unwrap().check() {
            Err(ServiceError::Invalid { field, .. }) => Some(field),
            other => other.map(|()| None).unwrap(),
        }
    }

    fn mounting(at: &str, path: &str) -> Value {
        let artifact = json!({"sha256": "ab".repeat(32), "size": 1, "name": "folder.tar"});
        json!({"artifact": artifact, "mounts": {at: {"path": path}}})
    }

    #[test]
    fn container_keys_that_cannot_take_effect_are_rejected() {
        for (keys, field) in [
            (json!({"init": false, "files_at": {"a": "/var/data/a", "b": "/var/d"}}), None),
            (json!({"init": false, "image": null, "sandbox": true}), Some("init")),
            (json!({"volumes": {"v": {"at": "/v", "seed": true}}}), None),
            (json!({"volumes": {"v": {"seed": true}}}), Some("volumes.v.seed")),
            (
                json!({"volumes": {"v": {"host": "/v", "at": "/v", "seed": true}}}),
                Some("volumes.v.seed"),
            ),
            (json!({"files_at": {"a": "/a"}, "image": null, "sandbox": true}), None),
            (json!({"files_at": {"a": "/a"}, "image": null}), Some("files.a.at")),
            (json!({"files_at": {"c": "/c"}}), Some("files_at")),
            (json!({"files_at": {"a": "/"}}), Some("files.a.at")),
            (json!({"files_at": {"a": "/etc/../a"}}), Some("files.a.at")),
            (json!({"files_at": {"a": "/var"}}), Some("files.a.at")),
            (json!({"files_at": {"a": "/x", "b": "//x"}}), Some("files.b.at")),
            (json!({"files_at": {"a": "/x", "b": "/x/y"}}), Some("files.b.at")),
            (json!({"files_mode": {"a": 0o755}}), None),
            (json!({"files_mode": {"a": 0o4755}}), Some("files.a.mode")),
            (json!({"files_mode": {"c": 0o755}}), Some("files_mode")),
            (json!({"mounts": {"/app": {"path": "app"}}}), Some("mounts")),
            (mounting("/var", ""), None),
            (mounting("/var/data/conf", "a/b"), None),
            (mounting("/var/data", "a"), Some("mounts")),
            (mounting("/", "a"), Some("mounts")),
            (mounting("app", "a"), Some("mounts")),
            (mounting("/app", "/etc"), Some("mounts")),
            (mounting("/app", "a/../.."), Some("mounts")),
        ] {
            assert_eq!(refused(&keys).as_deref(), field, "{keys}");
        }
    }
}
