//! The keys `keep` and `disposable`, which say what becomes of the files that a replica writes.

use std::path::Path;

use super::error::{ServiceError, invalid};
use super::spec::Spec;
use super::volumes::{Keep, PATH_MAX, is_plain_path};
use crate::level_range::FeatureLevel;
use crate::names::labels::{NAME_RULE, is_name};

/// Level that introduced `keep`, `disposable`, the reports of written files, and the volumes of an
/// image's `VOLUME`.
pub const KEPT_PATHS_LEVEL: FeatureLevel = 10;

/// Maximum number of paths of each key.
const PATHS_MAX: usize = 32;

/// Whether `path` is one of `declared`, or lies below one. `.` stands for all relative paths.
pub(super) fn covers(declared: &[String], path: &str) -> bool {
    let path = Path::new(path);
    declared.iter().any(|outer| path.starts_with(outer) || outer == "." && path.is_relative())
}

fn is_plain_relative_path(path: &str) -> bool {
    !path.is_empty() && !path.starts_with('/') && is_plain_path(&format!("/{path}"))
}

impl Spec {
    /// Whether a path in a replica's folder lives in a volume.
    pub fn keeps(&self, path: &str) -> bool {
        self.keep.as_ref().is_some_and(|keep| covers(&keep.paths, path))
    }

    /// Whether a path in a replica's folder is declared disposable.
    pub fn disposes_of(&self, path: &str) -> bool {
        covers(&self.disposable, path)
    }

    /// Whether replicas use their copy of the artifact as a whole, as `keep` requires.
    pub(super) fn can_keep(&self) -> bool {
        self.artifact.is_some() && self.mounts.is_empty()
    }

    pub(super) fn check_kept_paths(&self) -> Result<(), ServiceError> {
        let limits =
            || format!("at most {PATHS_MAX}, each of at most {PATH_MAX} bytes and without '..'");
        let is_valid =
            |path: &String| path == "." || is_plain_path(path) || is_plain_relative_path(path);
        if self.disposable.len() > PATHS_MAX || !self.disposable.iter().all(is_valid) {
            return invalid("disposable", format!("paths: {}", limits()));
        }
        if self.is_job() && !self.disposable.is_empty() {
            return invalid("disposable", "only for services: a task's files expire by themselves");
        }
        let Some(Keep { service, volume, paths }) = self.keep.as_deref() else { return Ok(()) };
        if !self.can_keep() {
            let reason = "its paths are in the artifact, so it needs `artifact`, and no `mounts`";
            return invalid("keep", reason);
        }
        if !(1..=PATHS_MAX).contains(&paths.len())
            || !paths.iter().all(|path| is_plain_relative_path(path))
        {
            return invalid("keep", format!("relative paths: {}", limits()));
        }
        for (index, path) in paths.iter().enumerate() {
            if covers(&paths[..index], path) || covers(&paths[index + 1..], path) {
                return invalid("keep", format!("another entry includes {path}: remove one"));
            }
        }
        if !is_name(service) {
            return invalid("keep.service", NAME_RULE);
        }
        match self.volumes.get(volume) {
            Some(volume) if volume.host.is_none() && volume.at.is_none() && !volume.read_only => {
                Ok(())
            }
            _ => invalid("keep.volume", "one of its volumes, without host, at and read_only"),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // A failed unwrap is a failed test.
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Return the field that is rejected in a spec that keeps these paths, and has these keys.
    fn refused(paths: &[&str], keys: &Value) -> Option<String> {
        let mut spec = json!({
            "run": {"exec": ["serve"]},
            "artifact": {"sha256": "ab".repeat(32), "size": 1, "name": "folder.tar"},
            "volumes": {"web-kept": {"shared": true}},
            "keep": {"service": "web", "volume": "web-kept", "paths": paths},
        });
        spec.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        match serde_json::from_value::<Spec>(spec).unwrap().check() {
            Err(ServiceError::Invalid { field, .. }) => Some(field),
            other => other.map(|()| None).unwrap(),
        }
    }

    #[test]
    fn kept_paths_stay_within_the_artifact_and_do_not_overlap() {
        assert_eq!(refused(&["db", "db-2", "a/media/"], &json!({})), None);
        for paths in [&[][..], &["/db"], &["../db"], &["."], &[""], &["a/", "a/b"], &["a", "a/"]] {
            assert_eq!(refused(paths, &json!({})).as_deref(), Some("keep"), "{paths:?}");
        }
        for (keys, field) in [
            (json!({"disposable": [".", "/var/cache", "tmp/"]}), None),
            (json!({"disposable": ["a/../b"]}), Some("disposable")),
            (json!({"artifact": null}), Some("keep")),
            (json!({"volumes": {}}), Some("keep.volume")),
            (json!({"volumes": {"web-kept": {"host": "/srv"}}}), Some("keep.volume")),
        ] {
            assert_eq!(refused(&["db"], &keys).as_deref(), field, "{keys}");
        }
    }
}
