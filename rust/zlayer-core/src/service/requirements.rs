//! The Python packages that a worker installs before it starts a replica.

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};

/// Maximum number of entries in a list, and maximum length of an entry or a path in bytes. Longer
/// lists belong in a file.
const ENTRIES_MAX: usize = 100;
const BYTES_MAX: usize = 300;

/// The Python packages of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Requirements {
    /// Path of a requirements file or a `pyproject.toml`, relative to the root of the artifact.
    File(String),
    /// Requirements such as `fastapi>=0.110`.
    List(Vec<String>),
}

impl Requirements {
    pub(super) fn check(&self, has_artifact: bool) -> Result<(), ServiceError> {
        let reason = match self {
            Self::File(_) if !has_artifact => "a list: a file needs an artifact".to_owned(),
            Self::File(path)
                if !is_line(path)
                    || path.starts_with('/')
                    || path.split('/').any(|part| part == "..") =>
            {
                format!("a path inside the artifact, of at most {BYTES_MAX} bytes")
            }
            Self::File(_) => return Ok(()),
            Self::List(list) => return check_list("requirements", list),
        };
        invalid("requirements", reason)
    }
}

/// Check the packages that are installed beside a service's requirements.
pub(super) fn check_extra(list: &[String], has_requirements: bool) -> Result<(), ServiceError> {
    if !list.is_empty() && !has_requirements {
        return invalid("extra_requirements", "only beside requirements");
    }
    check_list("extra_requirements", list)
}

/// Check a version or a range of versions. The worker passes it to uv, which would also accept the
/// path of a program.
pub(super) fn check_python_version(version: &str) -> Result<(), ServiceError> {
    let is_allowed = |c: char| c.is_ascii_digit() || ".,*<>=!~ ".contains(c);
    let has_digit = version.contains(|c: char| c.is_ascii_digit());
    if has_digit && is_line(version) && version.chars().all(is_allowed) {
        return Ok(());
    }
    invalid("python_version", "a version such as 3.12, or a range such as >=3.12,<3.14")
}

fn check_list(field: &str, list: &[String]) -> Result<(), ServiceError> {
    if list.len() > ENTRIES_MAX || !list.iter().all(|entry| is_line(entry)) {
        return invalid(field, format!("at most {ENTRIES_MAX} lines of 1 to {BYTES_MAX} bytes"));
    }
    Ok(())
}

fn is_line(text: &str) -> bool {
    (1..=BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::{check_extra, check_python_version};

    #[test]
    fn a_python_version_is_never_a_path_or_an_option() {
        for version in ["3", "3.12", "3.12.1", ">=3.12, <3.14", "==3.12.*"] {
            assert_eq!(check_python_version(version), Ok(()));
        }
        for version in ["", "..", "/usr/bin/python3", "python3", "--3", "3.12\n"] {
            assert!(check_python_version(version).is_err(), "{version:?}");
        }
    }

    #[test]
    fn extra_requirements_need_requirements() {
        let extra = ["gunicorn".to_owned()];
        assert_eq!(check_extra(&extra, true), Ok(()));
        assert!(check_extra(&extra, false).is_err());
        assert_eq!(check_extra(&[], false), Ok(()));
    }
}
