//! Opening a path that a replica can change, without following any link.
//!
//! The daemon has already resolved the administrator's symlinks, so any symlink that is found here
//! was created later.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, ResolveFlags, fstat, openat, openat2};
use rustix::io::Errno;

/// Why a path was not opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotOpened {
    #[error("{} is a link, which a replica could have made", .0.display())]
    Link(PathBuf),
    #[error("{}: {}", .0.display(), .1)]
    Failed(PathBuf, io::Error),
}

impl From<NotOpened> for io::Error {
    fn from(error: NotOpened) -> Self {
        Self::other(error.to_string())
    }
}

const PATH_ONLY: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);

/// Open a file or folder without reading it. The descriptor stays that file, whatever happens to
/// the path.
pub(crate) fn open(path: &Path) -> Result<OwnedFd, NotOpened> {
    open_in(CWD, Path::new(""), path)
}

/// A path whose first part is open, so that the rest can be opened with fewer rights.
pub(crate) struct Anchored<'a> {
    folder: OwnedFd,
    anchor: &'a Path,
    rest: &'a Path,
}

impl<'a> Anchored<'a> {
    /// Open the anchor of a path. If an administrator's symlink has led the path out of its anchor,
    /// `/` is the anchor.
    pub(crate) fn new<P: AsRef<Path> + ?Sized>(
        path: &'a P,
        anchor: &'a P,
    ) -> Result<Self, NotOpened> {
        let path = path.as_ref();
        let anchor = anchor.as_ref();
        let anchor = if path.starts_with(anchor) { anchor } else { Path::new("/") };
        let rest = path.strip_prefix(anchor).unwrap_or(path);
        Ok(Self { folder: open(anchor)?, anchor, rest })
    }

    /// Open the rest with the rights that this process has now.
    pub(crate) fn open(self) -> Result<OwnedFd, NotOpened> {
        if self.rest.as_os_str().is_empty() {
            return Ok(self.folder);
        }
        open_in(self.folder.as_fd(), self.anchor, self.rest)
    }
}

/// Open `path` relative to `folder`. Errors name that folder as `shown`.
fn open_in(folder: BorrowedFd<'_>, shown: &Path, path: &Path) -> Result<OwnedFd, NotOpened> {
    let open_whole_path =
        |flags| openat2(folder, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS);
    // Linux before 5.6 has no `openat2`. After any other error, opening each component finds the
    // one that failed.
    folder_or_file(open_whole_path).or_else(|_| open_part_by_part(folder, shown, path))
}

/// Return a path of exactly this file, for calls that take no descriptor.
pub(crate) fn by_descriptor(file: &OwnedFd) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

/// Try to open a directory first: only that triggers an automount.
fn folder_or_file(open: impl Fn(OFlags) -> Result<OwnedFd, Errno>) -> Result<OwnedFd, Errno> {
    match open(PATH_ONLY | OFlags::DIRECTORY) {
        Err(Errno::NOTDIR) => open(PATH_ONLY),
        other => other,
    }
}

fn open_part_by_part(
    folder: BorrowedFd<'_>,
    shown: &Path,
    path: &Path,
) -> Result<OwnedFd, NotOpened> {
    let mut reached = shown.to_owned();
    let mut opened = None::<OwnedFd>;
    for part in path.components() {
        reached.push(part);
        let parent = opened.as_ref().map_or(folder, AsFd::as_fd);
        opened = match open_part(parent, part) {
            Ok(Some(next)) => Some(next),
            Ok(None) => return Err(NotOpened::Link(reached)),
            Err(error) => return Err(NotOpened::Failed(shown.join(path), error.into())),
        };
    }
    opened.ok_or_else(|| NotOpened::Failed(reached, Errno::NOENT.into()))
}

/// Open one name in a folder; nothing if it is a link.
fn open_part(parent: BorrowedFd<'_>, part: Component<'_>) -> Result<Option<OwnedFd>, Errno> {
    let name = part.as_os_str();
    let file =
        folder_or_file(|flags| openat(parent, name, flags | OFlags::NOFOLLOW, Mode::empty()))?;
    let is_link = FileType::from_raw_mode(fstat(&file)?.st_mode) == FileType::Symlink;
    Ok((!is_link).then_some(file))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_link_is_followed_with_openat2_or_without() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        fs::create_dir(root.join("folder")).unwrap();
        fs::write(root.join("folder/file"), "").unwrap();
        symlink("folder", root.join("link")).unwrap();
        symlink("file", root.join("folder/last")).unwrap();
        for open_path in [open, |path: &Path| open_part_by_part(CWD, Path::new(""), path)] {
            for path in ["folder", "folder/file"].map(|name| root.join(name)) {
                assert_eq!(fs::read_link(by_descriptor(&open_path(&path).unwrap())).unwrap(), path);
            }
            for (name, link) in
                [("link", "link"), ("link/file", "link"), ("folder/last", "folder/last")]
            {
                let error = open_path(&root.join(name)).unwrap_err();
                assert!(matches!(&error, NotOpened::Link(at) if *at == root.join(link)), "{error}");
            }
            for name in ["missing", "folder/file/below"] {
                assert!(
                    matches!(open_path(&root.join(name)), Err(NotOpened::Failed(..))),
                    "{name}"
                );
            }
        }
    }
}
