//! Deleting a folder without following a link or crossing a mount point. The daemon's twin is
//! `Folder.delete`.
//!
//! Device numbers can't tell a bind mount from its surroundings, and Linux 5.3 has neither
//! `openat2` nor mount ids in `statx`. So the table of mounts is read before anything is deleted,
//! and [`is_same_mount`] catches a mount that is made afterwards.

use std::ffi::{OsStr, OsString};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, open, openat, renameat, unlinkat};
use rustix::io::Errno;

/// The folder, in the guard's directory, with a link to each folder whose deletion waits for an
/// unmount.
const DEFERRED: &str = "deferred";

const FOLDER: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// Why a folder is still there.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotDeleted {
    #[error("a file system is mounted at {}", .0.display())]
    Mount(PathBuf),
    #[error(transparent)]
    Failed(#[from] io::Error),
}

impl From<Errno> for NotDeleted {
    fn from(errno: Errno) -> Self {
        Self::Failed(errno.into())
    }
}

/// Delete a path, if it exists, with everything below it. A folder that contains a mount is left as
/// it is.
///
/// Only the links among its parents are followed. Each level of the tree takes a descriptor.
pub(crate) fn delete_tree(path: &Path) -> Result<(), NotDeleted> {
    let path = std::path::absolute(path)?;
    let (parent_path, name) = path.parent().zip(path.file_name()).ok_or(Errno::INVAL)?;
    let parent_path = match parent_path.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        resolved => resolved?,
    };
    let parent = open(&parent_path, FOLDER | OFlags::PATH, Mode::empty())?;
    let path = parent_path.join(name);
    if remove(parent.as_fd(), &path)? {
        return Ok(());
    }
    // Without `/proc`, the check of each folder in `enter` still applies.
    let table = fs::read("/proc/self/mountinfo").unwrap_or_default();
    if let Some(mount) = mount_points(&table).find(|mount| mount.starts_with(&path)) {
        return Err(NotDeleted::Mount(mount));
    }
    delete_folder(parent.as_fd(), path)
}

/// Delete a path that nothing will use again. If it contains a mount, leave a record for the
/// daemon, which reports the folder and deletes it after the unmount.
pub(crate) fn delete_or_defer(guard_dir: &Path, path: &Path) -> Result<(), NotDeleted> {
    let outcome = delete_tree(path);
    if matches!(outcome, Err(NotDeleted::Mount(_))) {
        let records = guard_dir.join(DEFERRED);
        let mut hasher = DefaultHasher::new();
        path.hash(&mut hasher);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&records)?;
        // A link is written atomically. A truncated path would name another folder.
        match symlink(path, records.join(format!("{:016x}", hasher.finish()))) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            recorded => recorded?,
        }
    }
    outcome
}

/// Delete the folder in `parent` that is named by the last component of `path`, depth first.
fn delete_folder(parent: BorrowedFd<'_>, mut path: PathBuf) -> Result<(), NotDeleted> {
    let mut open_folders = vec![enter(parent, &path)?];
    while let Some(folder) = open_folders.last_mut() {
        let Some(entry) = folder.read().transpose()? else {
            open_folders.pop();
            let outer = open_folders.last().map_or(Ok(parent), Dir::fd)?;
            if !remove(outer, &path)? {
                return Err(Errno::NOTEMPTY.into());
            }
            path.pop();
            continue;
        };
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name == "." || name == ".." {
            continue;
        }
        path.push(name);
        if remove(folder.fd()?, &path)? {
            path.pop();
        } else {
            let inner = enter(folder.fd()?, &path)?;
            open_folders.push(inner);
        }
    }
    Ok(())
}

/// Remove the last component of `path` from `parent`; return false if it is a non-empty folder.
///
/// The kernel refuses a mount point without calling the mounted file system, which may hang.
fn remove(parent: BorrowedFd<'_>, path: &Path) -> Result<bool, NotDeleted> {
    let name = path.file_name().ok_or(Errno::INVAL)?;
    let removed = match unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => unlinkat(parent, name, AtFlags::REMOVEDIR),
        unlinked => unlinked,
    };
    match removed {
        Ok(()) | Err(Errno::NOENT) => Ok(true),
        Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(false),
        Err(Errno::BUSY) => Err(NotDeleted::Mount(path.to_owned())),
        Err(errno) => Err(errno.into()),
    }
}

/// Open the folder in `parent` that is named by the last component of `path`, unless it is a mount
/// point.
fn enter(parent: BorrowedFd<'_>, path: &Path) -> Result<Dir, NotDeleted> {
    let folder = openat(parent, path.file_name().ok_or(Errno::INVAL)?, FOLDER, Mode::empty())?;
    if !is_same_mount(parent, folder.as_fd())? {
        return Err(NotDeleted::Mount(path.to_owned()));
    }
    Ok(Dir::new(folder)?)
}

/// Whether two open folders are on the same mount. Renaming `.` always fails, and Linux checks the
/// mounts first.
fn is_same_mount(first: BorrowedFd<'_>, second: BorrowedFd<'_>) -> Result<bool, Errno> {
    match renameat(first, ".", second, ".") {
        Err(Errno::XDEV) => Ok(false),
        Ok(()) | Err(Errno::BUSY) => Ok(true),
        Err(errno) => Err(errno),
    }
}

/// Return the mount points in the text of a `mountinfo`.
fn mount_points(table: &[u8]) -> impl Iterator<Item = PathBuf> {
    let lines = table.split(|byte| *byte == b'\n');
    lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4)).map(unescape)
}

/// Decode a path in which each blank and backslash is written as a backslash and three octal
/// digits.
fn unescape(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        bytes.push(digits.iter().fold(0, |byte, digit| (byte << 3) | (digit & 7)));
        bytes.extend_from_slice(rest);
    }
    OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[test]
    fn a_tree_is_deleted_and_the_targets_of_its_links_are_not() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        for folder in ["outside", "tree/a/b", "tree/empty", "tree/z"] {
            fs::create_dir_all(path(folder)).unwrap();
        }
        for file in ["outside/data", "tree/file", "tree/a/b/file", "tree/z/file"] {
            fs::write(path(file), "").unwrap();
        }
        for link in ["link", "tree/a/link"] {
            symlink(path("outside"), path(link)).unwrap();
        }
        for name in ["tree", "link", "missing", "missing/below"] {
            delete_tree(&path(name)).unwrap();
            assert!(path(name).symlink_metadata().is_err(), "{name}");
        }
        assert!(path("outside/data").exists());
    }

    #[test]
    fn a_mount_point_is_not_entered() {
        let root = open("/", FOLDER, Mode::empty()).unwrap();
        assert!(matches!(enter(root.as_fd(), Path::new("/proc")), Err(NotDeleted::Mount(_))));
    }

    #[test]
    fn mount_points_are_decoded() {
        let table = b"1 0 8:1 / / rw - ext4 a rw\n2 1 8:1 /x /a\\040b\\134\xff rw - ext4 a rw\n";
        let expected = [&b"/"[..], b"/a b\\\xff"].map(|path| Path::new(OsStr::from_bytes(path)));
        assert_eq!(mount_points(table).collect::<Vec<_>>(), expected);
    }
}
