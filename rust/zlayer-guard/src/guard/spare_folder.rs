//! A task's unused `TMPDIR`, kept for the next task of its lane. On ext4, creating a folder is a
//! third of the guard's work per task.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, RenameFlags, ResolveFlags, openat2, renameat_with};

/// An empty folder, which is removed unless it is used again.
pub(super) struct SpareFolder(String);

impl SpareFolder {
    /// Keep a folder for reuse, if it is still empty and private to the user `uid`.
    pub(super) fn keep(path: &str, uid: u32) -> Option<Self> {
        // The task may have left a mount there, which must not be entered: it may hang.
        let parent = fs::File::open(Path::new(path).parent()?).ok()?;
        let name = Path::new(path).file_name()?;
        let resolve_flags = ResolveFlags::NO_XDEV | ResolveFlags::NO_SYMLINKS;
        openat2(parent, name, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve_flags).ok()?;
        let metadata = fs::symlink_metadata(path).ok()?;
        let is_private = (metadata.mode(), metadata.uid()) == (libc::S_IFDIR | 0o700, uid);
        (is_private && fs::read_dir(path).ok()?.next().is_none()).then(|| Self(path.to_owned()))
    }

    /// Rename the folder to a path that does not exist yet; return whether that succeeded.
    pub(super) fn move_to(self, path: &str) -> bool {
        renameat_with(CWD, &self.0, CWD, path, RenameFlags::NOREPLACE).is_ok()
    }
}

impl Drop for SpareFolder {
    fn drop(&mut self) {
        // Fails harmlessly if the folder was moved.
        let _ = fs::remove_dir(&self.0);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::os::unix::fs::{DirBuilderExt, symlink};

    use super::*;

    #[test]
    fn reuses_only_an_empty_private_folder_and_never_overwrites() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| format!("{}/{name}", root.path().display());
        for (name, mode) in [("a", 0o700), ("used", 0o700), ("used/in", 0o700), ("shut", 0o500)] {
            fs::DirBuilder::new().mode(mode).create(path(name)).unwrap();
        }
        symlink(path("a"), path("link")).unwrap();
        let own_uid = rustix::process::geteuid().as_raw();
        for (name, uid) in
            [("used", own_uid), ("shut", own_uid), ("link", own_uid), ("a", own_uid + 1)]
        {
            assert!(SpareFolder::keep(&path(name), uid).is_none(), "{name}");
        }
        assert!(SpareFolder::keep(&path("a"), own_uid).unwrap().move_to(&path("b")));
        assert!(!SpareFolder::keep(&path("b"), own_uid).unwrap().move_to(&path("shut")));
        assert!(!fs::exists(path("b")).unwrap());
    }
}
