//! Keeps a container's user out of volume folders that it has no permission for, although the
//! launcher and crun run as root.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::{fs, io};

use rustix::fs::{Mode, OFlags, ResolveFlags, fstat, open, openat, openat2, stat};
use serde_json::{Value, json};

use super::kernel;
use crate::policy::spec::User;
use crate::sys::paths::by_descriptor;

const FOLDER: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// Return the user whose rights apply to anchored mounts. `None` without such mounts, or if the
/// launcher has no more rights than that user.
pub(super) fn confined_user(config: &Value, is_rootless: bool) -> io::Result<Option<User>> {
    let mut mounts = config["mounts"].as_array().into_iter().flatten();
    let user = &config["process"]["user"];
    if is_rootless || user["uid"] == 0 || !mounts.any(|mount| mount["pinned"].is_string()) {
        return Ok(None);
    }
    let ids = json!({"uid": user["uid"], "gid": user["gid"], "groups": user["additionalGids"]});
    Ok(Some(serde_json::from_value(ids)?))
}

/// Check the working directory into which crun has put a process.
pub(super) fn check_workdir(pid: i32, user: &User) -> io::Result<()> {
    check(&open(format!("/proc/{pid}/cwd"), FOLDER, Mode::empty())?, user)
}

/// Open and check a working directory in the running container.
pub(super) fn open_workdir(path: &str, user: &User) -> io::Result<OwnedFd> {
    let root = format!("/proc/{}/root", fs::read_to_string("pid")?.trim());
    let root = open(root, FOLDER, Mode::empty())?;
    let resolve_flags = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let attempt = || openat2(&root, path, FOLDER, Mode::empty(), resolve_flags);
    // On NFS, root may have fewer rights than the user.
    let folder = kernel::with_user_permissions(user, attempt)?.or_else(|_| attempt())?;
    check(&folder, user).map(|()| folder)
}

/// Check that the user may enter a folder and its ancestors, up to the container's root file
/// system.
///
/// Walking up through `..` gives the same result whichever symlinks led to the folder.
fn check(folder: &OwnedFd, user: &User) -> io::Result<()> {
    let root_device = stat("root")?.st_dev;
    let mut folder = folder.try_clone()?;
    kernel::with_user_permissions(user, || {
        while fstat(&folder)?.st_dev != root_device
            && fs::read_link(by_descriptor(&folder))? != Path::new("/")
        {
            folder = openat(&folder, "..", FOLDER, Mode::empty())?;
        }
        Ok(())
    })?
}
