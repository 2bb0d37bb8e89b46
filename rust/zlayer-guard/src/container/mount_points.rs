//! Makes the mount points and the working directory that are missing in a host's volumes, as the
//! container's user.
//!
//! crun would create them as root, wherever the container's symlinks lead. So each path is first
//! resolved here, through the mounts that crun will have set up by then.

use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use serde_json::Value;

use super::kernel;
use crate::policy::spec::User;
use crate::sys::paths::{Anchored, NotOpened, by_descriptor};

/// Maximum number of symlinks in one path, as in the kernel.
const LINKS_MAX: u32 = 40;

struct Mount {
    /// The mount point in the container, with symlinks resolved.
    at: PathBuf,
    /// The source on the host; `None` for a new file system.
    source: Option<PathBuf>,
    /// The mount is writable, and is accessed with the user's permissions only.
    is_confined: bool,
}

/// The mounts of a container that is about to be made, in their order.
pub(super) struct MountPoints<'a> {
    user: &'a User,
    mounts: Vec<Mount>,
}

impl<'a> MountPoints<'a> {
    pub(super) fn new(user: &'a User) -> Self {
        let root = Mount { at: "/".into(), source: Some("root".into()), is_confined: false };
        Self { user, mounts: vec![root] }
    }

    /// Make the mount point of a configuration's next mount.
    pub(super) fn add(&mut self, mount: &Value, has_anchor: bool) -> io::Result<()> {
        let source =
            mount["source"].as_str().filter(|_| mount["type"] == "bind").map(PathBuf::from);
        let is_folder = source.as_ref().is_none_or(|source| source.is_dir());
        let at = self.make(mount["destination"].as_str().unwrap_or("/"), is_folder)?;
        let mut options = mount["options"].as_array().into_iter().flatten();
        let is_confined = has_anchor && options.all(|option| option != "ro");
        self.mounts.push(Mount { at, source, is_confined });
        Ok(())
    }

    /// Create the components of a path that are missing in a volume; return the path with symlinks
    /// resolved.
    pub(super) fn make(&self, path: &str, is_folder: bool) -> io::Result<PathBuf> {
        let mut resolved = PathBuf::from("/");
        let mut remaining = PathBuf::from(path);
        let mut links = 0;
        loop {
            let mut parts = remaining.components();
            let Some(part) = parts.next() else { return Ok(resolved) };
            let mut rest = parts.as_path().to_owned();
            if part == Component::ParentDir {
                resolved.pop();
            } else if part != Component::CurDir {
                resolved.push(part);
                let is_folder = is_folder || !rest.as_os_str().is_empty();
                if let Some(target) = self.visit(&resolved, is_folder, links > 0)? {
                    resolved.pop();
                    rest = target.join(rest);
                    links += 1;
                }
            }
            if links > LINKS_MAX {
                return Err(rustix::io::Errno::LOOP.into());
            }
            remaining = rest;
        }
    }

    /// Return the target of a path if its last component is a symlink. Create that component if it
    /// is missing in a volume.
    fn visit(
        &self,
        path: &Path,
        is_folder: bool,
        is_behind_link: bool,
    ) -> io::Result<Option<PathBuf>> {
        let mut newest_first = self.mounts.iter().rev();
        let enclosing =
            newest_first.find_map(|mount| Some((mount, path.strip_prefix(&mount.at).ok()?)));
        let Some((Mount { source: Some(source), is_confined, .. }, below)) = enclosing else {
            return Ok(None);
        };
        let on_host = source.join(below);
        let (Some(folder), Some(name)) = (on_host.parent(), below.file_name()) else {
            return Ok(None);
        };
        // The worker's own mounts may be in a folder that the user can't enter. The daemon has
        // already checked the user's mounts, unless a symlink leads to them.
        if !is_confined || (!is_behind_link && on_host.symlink_metadata().is_ok()) {
            return Ok(fs::read_link(&on_host).ok());
        }
        let folder = Anchored::new(folder, source.as_path())?;
        kernel::with_user_permissions(self.user, || {
            let folder = folder.open().map_err(|error| match error {
                NotOpened::Failed(_, cause) => cause,
                NotOpened::Link(_) => rustix::io::Errno::LOOP.into(),
            })?;
            let entry = Path::new(&by_descriptor(&folder)).join(name);
            let created = if is_folder {
                fs::create_dir(&entry)
            } else {
                fs::File::create_new(&entry).map(drop)
            };
            match created {
                Err(error) if entry.symlink_metadata().is_err() => Err(error),
                _ => Ok(fs::read_link(&entry).ok()),
            }
        })?
    }
}
