//! Resolves paths from an open directory, so that they stay in it when it is renamed or a link to it is changed.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, openat};

/// Where paths are resolved. By default, that is the working directory.
#[derive(Debug, Default)]
pub(crate) struct BaseDir(Option<(PathBuf, OwnedFd)>);

impl BaseDir {
    /// Returns a base in which paths below `dir` refer to the directory that `dir` is now.
    pub(crate) fn pin(&self, dir: &Path) -> io::Result<Self> {
        let opened = self.open(dir, OFlags::PATH | OFlags::DIRECTORY, 0)?;
        Ok(Self(Some((dir.to_owned(), opened.into()))))
    }

    /// Returns the descriptor and the path that the `*at` system calls take for `path`.
    pub(crate) fn locate<'a>(&'a self, path: &'a Path) -> (BorrowedFd<'a>, &'a Path) {
        let inside = self
            .0
            .as_ref()
            .and_then(|(dir, descriptor)| Some((descriptor.as_fd(), path.strip_prefix(dir).ok()?)));
        let (base, relative) = inside.unwrap_or((CWD, path));
        (base, if relative.as_os_str().is_empty() { Path::new(".") } else { relative })
    }

    /// Opens a file or a directory. `mode` is for a file that `flags` create.
    pub(crate) fn open(&self, path: &Path, flags: OFlags, mode: u32) -> io::Result<File> {
        let (base, relative) = self.locate(path);
        let open = || openat(base, relative, flags | OFlags::CLOEXEC, Mode::from_raw_mode(mode));
        Ok(rustix::io::retry_on_intr(open)?.into())
    }
}
